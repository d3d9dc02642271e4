package invoice

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/provider"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/machine"
)

// series is whose usage an item is. Carried usage keeps it, and so its price and its tenant's hold.
type series struct{ tenant, feature, dimensions string }

// share is one series' part of what a line lacks.
type share struct {
	Amount  decimal.Decimal `json:"Amount"`
	Model   int64           `json:"Model"`             // its latest item
	ModelIn string          `json:"ModelIn,omitempty"` // the label of that item's database

	rank int64
}

// shares adds up items by series. The zero value is empty.
type shares map[series]share

// add adds an item, or subtracts it for the sign -1.
func (all *shares) add(it *ledger.Entry, f reconcile.Formula, sign int64) {
	var fields struct{ Feature, Dimensions json.RawMessage }
	_ = json.Unmarshal(it.Payload, &fields) // the lane has read it
	amount := unitsOf(it, f).Mul(decimal.NewFromInt(sign))
	of := series{tenant: it.TenantKey, feature: string(fields.Feature), dimensions: string(fields.Dimensions)}
	all.plus(shares{of: {Amount: amount, Model: it.ID, ModelIn: it.Database, rank: it.Rank()}})
}

func (all *shares) plus(others shares) {
	for of, s := range others {
		if *all == nil {
			*all = shares{}
		}
		before := (*all)[of]
		sum := before.Amount.Add(s.Amount)
		if latestFirst(before, s) < 0 {
			s = before
		}
		s.Amount = sum
		(*all)[of] = s
	}
}

func latestFirst(a, b share) int {
	return cmp.Or(cmp.Compare(b.rank, a.rank), cmp.Compare(b.Model, a.Model), cmp.Compare(b.ModelIn, a.ModelIn))
}

// CarryKind is the subject_kind of the items that carry usage forward.
const CarryKind = ledger.Carry

// carriedFrom names the line or gap whose usage an entry carries, or is "". See carrySQL.
func carriedFrom(e *ledger.Entry) string {
	if e.SubjectKind != CarryKind {
		return ""
	}
	return strings.TrimPrefix(path.Dir(path.Dir(e.SubjectRef)), path.Join(e.Customer, e.Meter)+"/")
}

// unitsOf returns what an entry adds to a line.
func unitsOf(e *ledger.Entry, f reconcile.Formula) decimal.Decimal {
	if f == reconcile.Count {
		return decimal.NewFromInt(1)
	}
	return e.Value
}

// uncarried returns what each series lacks on the line and hasn't had carried, the latest first.
func (r *Result) uncarried() []share {
	var all shares
	all.plus(r.carriedShares)
	for _, c := range r.Causes {
		if slices.Contains(missed, c.Code) {
			all.plus(c.shares)
		}
	}
	maps.DeleteFunc(all, func(_ series, s share) bool { return s.Amount.IsZero() })
	return slices.SortedFunc(maps.Values(all), latestFirst)
}

// carryRef begins the subject_ref of the items that carry a line's usage. The number of the carry and that of the item follow.
func (r *Result) carryRef() string { return r.Customer + "/" + r.Invoice + "/" + r.part() + "/" }

// noteCarry adds an item to what was carried of the line, if it is one of those. One that replaces such an item isn't.
func (r *Result) noteCarry(it *ledger.Entry) {
	if rest, its := strings.CutPrefix(it.SubjectRef, r.carryRef()); its && !strings.Contains(rest, "~") {
		var carry int
		if _, err := fmt.Sscanf(rest, "%d/", &carry); err == nil {
			r.carried = r.carried.Add(it.Value)
			r.carryCount = max(r.carryCount, carry)
			r.carryOpen = r.carryOpen || !it.Arrived()
			r.carriedShares.add(it, r.facts.Formula, -1)
		}
	}
}

const modelSQL = `
SELECT tenant_key, destination_account, mapping_version,
       payload - '{original,original_state}'::text[] || jsonb_build_object('value', $2::text, 'timestamp', $3::bigint)
  FROM weir.outbox
 WHERE id = $1`

const heldSQL = `SELECT EXISTS (SELECT FROM weir.holds WHERE tenant_key = ANY ($1) AND exporter IN ('', $2))`

// makeItems gives a plan the items that carry its amount with a time, or returns why it can't.
func (c *Config) makeItems(ctx context.Context, plan *Settlement, at time.Time) (settle.Unsendable, error) {
	var none settle.Unsendable
	events := plan.Amount.IntPart()
	if plan.line.facts.Formula == reconcile.Count && (!plan.Amount.IsInteger() || events < 1 || events > settle.MaxEvents) {
		return settle.Unsendable{EventCount: true}, nil
	}
	plan.items = new([]carriedItem)
	var tenants []string
	for i, part := range asEvents(plan.line.divide(plan.Amount)) {
		unsendable, err := c.addItem(ctx, plan, part, at)
		if err != nil || unsendable != none {
			return unsendable, err
		}
		tenants = append(tenants, (*plan.items)[i].TenantKey)
	}
	for _, d := range c.ledger()[1:] { // the first database holds its own tenants' items by itself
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
func asEvents(parts []share) (events []share) {
	for _, part := range parts {
		first := part
		first.Amount = provider.EventValue(part.Amount)
		digits := part
		digits.Amount = part.Amount.Sub(first.Amount)
		events = append(events, first, digits)
	}
	return slices.DeleteFunc(events, func(event share) bool { return event.Amount.IsZero() })
}

// addItem adds the item of a share, which is like its model, and checks that the lane reads it as intended.
func (c *Config) addItem(ctx context.Context, plan *Settlement, part share, at time.Time) (settle.Unsendable, error) {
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
		return settle.Unsendable{ItemsRemoved: true}, nil
	}
	if err != nil {
		return settle.Unsendable{}, err
	}
	usage, _ := holder.Count(it) // an item that the lane can't read has no customer
	if !slices.Contains(plan.line.names(), usage.Customer) || !usage.Value.Equal(value) {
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
