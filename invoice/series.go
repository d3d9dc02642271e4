package invoice

import (
	"cmp"
	"encoding/json"
	"path"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/reconcile"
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
