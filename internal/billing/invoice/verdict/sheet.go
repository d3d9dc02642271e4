package verdict

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Sheet has the tallies of lines that are judged together, since one line's verdict may depend on another's.
type Sheet struct {
	Tallies    []*Tally                   // of the lines that can be compared
	Since      time.Time                  // no earlier usage concerns them
	Tenants    map[string]map[string]bool // by customer, those whose raw usage went there
	Unreadable int                        // items that name no customer, and that the lane can't read

	named        map[string][]*Tally        // by each name of their customer
	doubtful     map[*Tally][]*ledger.Entry // other lanes' items that were accepted while the invoice was a draft
	writeOffUpTo map[string]decimal.Decimal
}

// AskTerms returns why a line may differ on purpose. That costs requests, so it is called only for a line that seems
// to be wrong.
type AskTerms func(*feeds.Line) (feeds.Terms, error)

// NewSheet returns empty tallies, which write their results into lines. writeOffUpTo has the meters with a standing
// policy, and the most that it writes off for a line.
func NewSheet(lines []Result, writeOffUpTo map[string]decimal.Decimal) *Sheet {
	s := &Sheet{
		Tenants: map[string]map[string]bool{}, named: map[string][]*Tally{}, doubtful: map[*Tally][]*ledger.Entry{},
		writeOffUpTo: writeOffUpTo,
	}
	var starts []time.Time
	accounts := map[Account][]*Tally{}
	for i := range lines {
		r := &lines[i]
		if r.Why != "" && !r.Void {
			continue
		}
		t := newTally(r)
		_, t.refunds = writeOffUpTo[r.Meter]
		of := Account{Customer: r.Customer, Meter: r.Meter}
		for _, other := range accounts[of] {
			pair(t, other)
			t.follow(other)
			other.follow(t)
		}
		for _, name := range t.Names() {
			s.named[name] = append(s.named[name], t)
			s.Tenants[name] = map[string]bool{}
		}
		accounts[of] = append(accounts[of], t)
		s.Tallies = append(s.Tallies, t)
		starts = append(starts, t.Start, t.from())
	}
	if starts != nil {
		s.Since = ledger.Earlier(starts...)
	}
	return s
}

// follow notes that what an earlier line of the invoice's period bills isn't before this one's.
func (t *Tally) follow(other *Tally) {
	if other.Start.Before(t.Start) && other.End.After(t.from()) {
		t.Facts.Follows = EarlierLine{End: other.End.UTC(), Price: other.Price, Void: other.Void}
	}
}

// Runs returns the items that the database may add up for the sheet.
func (s *Sheet) Runs() *ledger.Runs {
	var lines []*Result
	for _, t := range s.Tallies {
		lines = append(lines, t.Result)
	}
	return Runs(lines, false)
}

// Add adds one of the lane's items to the tallies that it concerns.
func (s *Sheet) Add(e *ledger.Entry) {
	if e.Kind == ledger.Unreadable && !e.Abandoned {
		s.markUnreadable(e)
	}
	for _, t := range s.named[e.Customer] {
		if e.SubjectKind == ledger.Window {
			s.Tenants[e.Customer][e.TenantKey] = true
		}
		if t.Meter == e.Meter {
			t.add(e)
		}
	}
}

// markUnreadable marks the lines to which an item may belong, by what can be read of its payload.
func (s *Sheet) markUnreadable(it *ledger.Entry) {
	f, _ := payload.Parse(it.Payload) // it then has no fields
	customer, noCustomer := f.Text("customer")
	if noCustomer != nil {
		s.Unreadable++
	}
	used := feeds.Span{End: it.InsertedAt}
	if second, noTime := f.Time("timestamp"); noTime == nil {
		used = feeds.Span{Start: time.Unix(second, 0), End: time.Unix(second+1, 0)}
	}
	meter, _ := f.Text("meter")
	for _, t := range s.named[customer] {
		if settle.MayMatch(meter, t.Meter) && t.Span().Overlaps(used) {
			t.unreadable = it.Name()
		}
	}
}

// Judge sets the status of each line, once the sheet has all usage. Up to forgotten, items may have been removed.
func (s *Sheet) Judge(forgotten time.Time, ask AskTerms, intended IsIntended) {
	for _, t := range s.Tallies {
		switch {
		case !t.Start.After(forgotten):
			t.Why = "retention may have removed items of this period"
			t.Forgotten = true
		case t.Revoked():
			t.judgeReplaced()
		default:
			judgeShared(t, func(*feeds.Line) (feeds.Terms, error) { return t.terms(ask) })
			t.foreign = t.foreign || t.onlyOfOthers
		}
	}
	s.judgeOverlaps(ask, intended)
}

// without returns the tallies that don't meet a condition.
func (s *Sheet) without(meets func(*Tally) bool) []*Tally {
	return slices.DeleteFunc(slices.Clone(s.Tallies), meets)
}
