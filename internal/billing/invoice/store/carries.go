package store

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

const modelSQL = `
SELECT tenant_key, destination_account, mapping_version,
       payload - '{original,original_state}'::text[] || jsonb_build_object('value', $2::text, 'timestamp', $3::bigint)
  FROM weir.items_by_id(ARRAY[$1::bigint])`

const heldSQL = `SELECT EXISTS (SELECT FROM weir.holds WHERE tenant_key = ANY ($1) AND exporter IN ('', $2))`

// makeItems gives a plan the items that carry its amount with a time, or returns why it can't.
func makeItems(ctx context.Context, c *scope.Config, plan *Settlement, at time.Time) (settle.Unsendable, error) {
	var none settle.Unsendable
	events := plan.Amount.IntPart()
	if plan.line.Facts.Formula == ledger.Count && (!plan.Amount.IsInteger() || events < 1 || events > settle.MaxEvents) {
		return settle.Unsendable{EventCount: true}, nil
	}
	plan.items = new([]carriedItem)
	var tenants []string
	for i, part := range asEvents(plan.line.divide(plan.Amount)) {
		unsendable, err := addItem(ctx, c, plan, part, at)
		if err != nil || unsendable != none {
			return unsendable, err
		}
		tenants = append(tenants, (*plan.items)[i].TenantKey)
	}
	for _, d := range c.Ledger()[1:] { // the first database holds its own tenants' items by itself
		held, err := fetch.Value[bool](ctx, d.DB, "read holds", heldSQL, tenants, c.Lane)
		if err != nil {
			return none, err
		}
		if held {
			return settle.Unsendable{Held: true, HeldIn: d.Label}, nil
		}
	}
	return none, nil
}

// asEvents divides each share that has more digits than one event can bill, as a sum of floats has.
// 1219.630002938857 becomes 1219.63000293885 and 0.000000000007.
func asEvents(parts []verdict.Share) (events []verdict.Share) {
	for _, part := range parts {
		first := part
		first.Amount = provider.EventValue(part.Amount)
		digits := part
		digits.Amount = part.Amount.Sub(first.Amount)
		events = append(events, first, digits)
	}
	return slices.DeleteFunc(events, func(event verdict.Share) bool { return event.Amount.IsZero() })
}

// addItem adds the item of a share, which is like its model, and checks that the lane reads it as intended.
func addItem(ctx context.Context, c *scope.Config, plan *Settlement, part verdict.Share, at time.Time) (settle.Unsendable, error) {
	value := part.Amount
	copies := int64(1)
	if plan.line.Facts.Formula == ledger.Count {
		copies = value.IntPart()
		value = decimal.NewFromInt(1)
	}
	it := &machine.Item{Exporter: c.Lane, Mode: c.Records.Mode(), SubjectKind: ledger.Carry}
	all := c.Ledger()
	holder := all[max(0, slices.IndexFunc(all, func(d ledger.Part) bool { return d.Label == part.ModelIn }))]
	err := fetch.Rows(ctx, holder.DB, "read an item", modelSQL, part.Model, value.String(), at.Unix()).
		One(&it.TenantKey, &it.Account, &it.MappingVersion, (*[]byte)(&it.Payload))
	if errors.Is(err, pgx.ErrNoRows) {
		return settle.Unsendable{ItemsRemoved: true}, nil
	}
	if err != nil {
		return settle.Unsendable{}, err
	}
	usage, _ := holder.Count(it) // an item that the lane can't read has no customer
	if !slices.Contains(plan.line.Names(), usage.Customer) || !usage.Value.Equal(value) {
		return settle.Unsendable{Unreadable: true}, nil
	}
	if usage.Meter != plan.Meter {
		return settle.Unsendable{Remapped: true, OtherMeter: usage.Meter}, nil
	}
	*plan.items = append(*plan.items, carriedItem{Item: it, copies: copies})
	return settle.Unsendable{}, nil
}

// divide returns whose usage an amount is. If it is only a part of what the series lack, it is the latest usage. What
// no series accounts for goes to that of the line's first item.
func (s *Stored) divide(amount decimal.Decimal) (parts []verdict.Share) {
	var total decimal.Decimal
	for _, part := range s.Facts.Shares {
		total = total.Add(part.Amount)
	}
	if total.Equal(amount) && s.carries == 0 {
		return s.Facts.Shares
	}
	for _, part := range s.Facts.Shares {
		part.Amount = settle.Common(part.Amount, amount)
		parts = append(parts, part)
		amount = amount.Sub(part.Amount)
	}
	parts = append(parts, verdict.Share{Amount: amount, Model: s.Facts.Model, ModelIn: s.Facts.ModelIn})
	return slices.DeleteFunc(parts, func(part verdict.Share) bool { return part.Amount.IsZero() })
}
