package invoice

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/reconcile"
)

// series is whose usage an item is. Carried usage keeps it, and so its price and its tenant's hold.
type series struct{ tenant, feature, dimensions string }

// share is one series' part of what a line lacks.
type share struct {
	Amount  decimal.Decimal
	Model   int64  // its latest item
	ModelIn string `json:",omitempty"` // the label of that item's database

	rank int64
}

// shares adds up items by series. The zero value is empty.
type shares map[series]share

// add adds an item, or subtracts it for the sign -1.
func (all *shares) add(it *ledger.Entry, f reconcile.Formula, sign int64) {
	var fields struct{ Feature, Dimensions json.RawMessage }
	_ = json.Unmarshal(it.Payload, &fields) // the lane has read it
	amount := decimal.NewFromInt(sign)
	if f != reconcile.Count {
		amount = amount.Mul(it.Value)
	}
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
		if before.Model != 0 && latestFirst(before, s) < 0 {
			s = before
		}
		s.Amount = sum
		(*all)[of] = s
	}
}

func latestFirst(a, b share) int {
	return cmp.Or(cmp.Compare(b.rank, a.rank), cmp.Compare(b.Model, a.Model), cmp.Compare(b.ModelIn, a.ModelIn))
}

// uncarried returns what each series lacks on the line and hasn't had carried, the latest first.
func (r *Result) uncarried() (list []share) {
	var all shares
	all.plus(r.carriedShares)
	for _, c := range r.Causes {
		if slices.Contains(missed, c.Code) {
			all.plus(c.shares)
		}
	}
	for _, s := range all {
		if !s.Amount.IsZero() {
			list = append(list, s)
		}
	}
	slices.SortFunc(list, latestFirst)
	return list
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
		if part.Amount.Sign() != amount.Sign() {
			continue
		}
		if part.Amount.Abs().GreaterThan(amount.Abs()) {
			part.Amount = amount
		}
		parts = append(parts, part)
		amount = amount.Sub(part.Amount)
	}
	if !amount.IsZero() {
		parts = append(parts, share{Amount: amount, Model: s.facts.Model, ModelIn: s.facts.ModelIn})
	}
	return parts
}
