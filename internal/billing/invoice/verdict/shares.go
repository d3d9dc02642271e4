package verdict

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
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

// These may follow the number of a carry.
const (
	// AlsoFor precedes the CarryRef and the number of another line's carry, which the same items make.
	AlsoFor = "/+"
	// Apart marks items that are dated into another subscription's invoiced period, so that only one line bills them.
	Apart = "/apart"
)

var carryNumbers = regexp.MustCompile(`/\d+(/\+.*|` + Apart + `)?/[^/]*$`)

// CarrySource returns the CarryRef, without its last slash, with which the subject_ref of a carry begins.
func CarrySource(it *ledger.Entry) string { return carryNumbers.ReplaceAllString(it.SubjectRef, "") }

// isSparedFrom reports whether an item was dated into the line's period because the line takes no more usage.
func (r *Result) isSparedFrom(it *ledger.Entry) bool {
	return it.SubjectKind == ledger.Carry && r.Fixed.Before(it.InsertedAt) && strings.HasSuffix(path.Dir(it.SubjectRef), Apart)
}

// NoteCarry adds an item to what was carried of the line, if it is one of those. One that replaces such an item isn't.
func (r *Result) NoteCarry(it *ledger.Entry) {
	_, rest, its := strings.Cut(AlsoFor+it.SubjectRef, AlsoFor+r.CarryRef())
	if its && !strings.Contains(rest, "~") {
		var carry int
		if _, err := fmt.Sscanf(rest, "%d/", &carry); err == nil {
			r.CarriedByItems = r.CarriedByItems.Add(it.Value)
			r.CarryCount = max(r.CarryCount, carry)
			r.carryOpen = r.carryOpen || !it.Arrived()
			r.carriedShares.add(it, r.Facts.Formula, -1)
		}
	}
}
