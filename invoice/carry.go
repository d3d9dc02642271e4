package invoice

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// maxCounted is how many events one settlement may enqueue for a meter that counts them.
const maxCounted = 100_000

const modelSQL = `
SELECT tenant_key, destination_account, mapping_version,
       payload - '{original,original_state}'::text[] || jsonb_build_object('value', $2::text, 'timestamp', $3::bigint)
  FROM weir.outbox
 WHERE id = $1`

const heldSQL = `SELECT EXISTS (SELECT FROM weir.holds WHERE tenant_key = ANY ($1) AND exporter IN ('', $2))`

// draw gives a plan its items, or returns why it can't. The first database holds its own tenants' items by itself.
func (c *Config) draw(ctx context.Context, plan *Settlement, at time.Time) (settle.Obstacle, error) {
	n := plan.Amount.IntPart()
	if plan.line.facts.Formula == reconcile.Count && (!plan.Amount.IsInteger() || n < 1 || n > maxCounted) {
		why := fmt.Sprintf("the meter counts events, and only 1 to %d of them can be carried forward", maxCounted)
		return settle.Doubts.Refuse(why), nil
	}
	plan.items = new([]carriedItem)
	var tenants []string
	for i, part := range plan.line.divide(plan.Amount) {
		if err := c.drawShare(ctx, plan, part, at); err != nil || plan.Refused != "" {
			return settle.Doubts.Refuse(plan.Refused), err
		}
		tenants = append(tenants, (*plan.items)[i].TenantKey)
	}
	for _, d := range c.ledger()[1:] {
		if held, err := fetch.Value[bool](ctx, d.DB, "read holds", heldSQL, tenants, c.Lane); held || err != nil {
			return settle.Suspends.Refuse("its tenant is on hold in database " + d.Label + ": weir release ends that"), err
		}
	}
	return settle.Obstacle{}, nil
}

// drawShare adds the items of a share, which are like its model, and checks that the lane reads them as intended.
func (c *Config) drawShare(ctx context.Context, plan *Settlement, part share, at time.Time) error {
	value := part.Amount
	copies := int64(1)
	if plan.line.facts.Formula == reconcile.Count {
		copies = value.IntPart()
		value = decimal.NewFromInt(1)
	}
	it := &machine.Item{Exporter: c.Lane, Mode: c.Records.Mode(), SubjectKind: CarryKind}
	all := c.ledger()
	holder := all[max(0, slices.IndexFunc(all, func(d ledger.Part) bool { return d.Label == part.ModelIn }))]
	err := fetch.Rows(ctx, holder.DB, "read an item", modelSQL, part.Model, value.String(), at.Unix()).
		One(&it.TenantKey, &it.Account, &it.MappingVersion, (*[]byte)(&it.Payload))
	if errors.Is(err, pgx.ErrNoRows) {
		plan.Refused = "the line's items were removed"
		return nil
	} else if err != nil {
		return err
	}
	switch u, _ := holder.Count(it); { // an item that the lane can't read has no customer
	case !slices.Contains(plan.line.names(), u.Customer) || !u.Value.Equal(value):
		plan.Refused = "the lane couldn't send an item with this amount"
	case u.Meter != plan.Meter:
		plan.Refused = "the usage's feature is mapped to the meter " + u.Meter + ", which would bill it instead"
	}
	*plan.items = append(*plan.items, carriedItem{Item: it, copies: copies})
	return nil
}

// divide returns whose usage an amount is. If it is only a part of what the series lack, it is the latest usage. What
// no series accounts for goes to that of the line's first item.
func (s *Stored) divide(amount decimal.Decimal) (parts []share) {
	var total decimal.Decimal
	for _, part := range s.facts.Shares {
		total = total.Add(part.Amount)
	}
	if total.Equal(amount) && s.carries == 0 {
		return s.facts.Shares
	}
	for _, part := range s.facts.Shares {
		part.Amount = settle.Common(part.Amount, amount)
		parts = append(parts, part)
		amount = amount.Sub(part.Amount)
	}
	parts = append(parts, share{Amount: amount, Model: s.facts.Model, ModelIn: s.facts.ModelIn})
	return slices.DeleteFunc(parts, func(part share) bool { return part.Amount.IsZero() })
}
