package verdict

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
)

// series is whose usage an item is. Carried usage keeps it, and so its price and its tenant's hold.
type series struct{ tenant, feature, dimensions string }

// Share is one series' part of what a line lacks.
type Share struct {
	Amount  decimal.Decimal `json:"Amount"`
	Model   int64           `json:"Model"`             // its latest item
	ModelIn string          `json:"ModelIn,omitempty"` // the label of that item's database

	rank int64
}

// shares adds up items by series. The zero value is empty.
type shares map[series]Share

// add adds an item, or subtracts it for the sign -1.
func (all *shares) add(it *ledger.Entry, f ledger.Formula, sign int64) {
	var fields struct{ Feature, Dimensions json.RawMessage }
	_ = json.Unmarshal(it.Payload, &fields) // the lane has read it
	amount := UnitsOf(it, f).Mul(decimal.NewFromInt(sign))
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

func latestFirst(a, b Share) int {
	return cmp.Or(cmp.Compare(b.rank, a.rank), cmp.Compare(b.Model, a.Model), cmp.Compare(b.ModelIn, a.ModelIn))
}

// uncarried returns what each series lacks on the line and hasn't had carried, the latest first.
func (r *Result) uncarried() []Share {
	var all shares
	all.plus(r.carriedShares)
	for _, c := range r.Causes {
		if c.Code.IsMissed() {
			all.plus(c.shares)
		}
	}
	maps.DeleteFunc(all, func(_ series, s Share) bool { return s.Amount.IsZero() })
	return slices.SortedFunc(maps.Values(all), latestFirst)
}

// CarryRef begins the subject_ref of the items that carry a line's usage. The number of the carry and that of the item follow.
func (r *Result) CarryRef() string { return r.Customer + "/" + r.Invoice + "/" + r.Part() + "/" }

// NoteCarry adds an item to what was carried of the line, if it is one of those. One that replaces such an item isn't.
func (r *Result) NoteCarry(it *ledger.Entry) {
	if rest, its := strings.CutPrefix(it.SubjectRef, r.CarryRef()); its && !strings.Contains(rest, "~") {
		var carry int
		if _, err := fmt.Sscanf(rest, "%d/", &carry); err == nil {
			r.CarriedByItems = r.CarriedByItems.Add(it.Value)
			r.CarryCount = max(r.CarryCount, carry)
			r.carryOpen = r.carryOpen || !it.Arrived()
			r.carriedShares.add(it, r.Facts.Formula, -1)
		}
	}
}
