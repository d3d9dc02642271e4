package invoice

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/machine"
)

// fate returns the group of an item for a line.
func fate(it *ledger.Entry, l *Line) group {
	tooLate := !l.Estimated && it.Attempted.After(l.Fixed.Add(time.Second)) // the provider's times are whole seconds
	untried := it.Attempted.IsZero() || tooLate
	switch {
	case it.Lacking != "":
		return group{code: Code(it.Lacking), sure: true}
	case expired(it):
		return group{code: tooOld, sure: true}
	case it.GivenUp != "":
		return group{code: customerGone, sure: true}
	case it.Abandoned:
		return group{code: Abandoned}
	case it.State.Open():
		return group{code: Unsent, sure: untried}
	case it.State == machine.Quarantined:
		return group{code: Quarantined, sure: untried}
	case it.State == machine.Rejected:
		return group{code: Rejected, sure: true}
	case it.Accepted.IsZero(): // without an attempt, another copy of the database may have sent it
		return group{code: Uncertain, sure: tooLate}
	case it.Accepted.After(l.Fixed):
		return group{code: Late, sure: tooLate}
	case it.Accepted.After(l.Fixed.Add(-lag)):
		return group{code: JustBefore}
	case it.Accepted.After(l.Drafted):
		return group{code: DuringGrace}
	case it.Accepted.After(l.Drafted.Add(-lag)):
		return group{code: JustBefore, draft: true}
	}
	return group{}
}

// class is what the items of a cell have in common.
type class struct {
	usage, cut group
	cancelled  bool
	cancel     group // of the item that cancels them
}

// choice is a set of groups for which the provider is assumed to have done the opposite of what weir counts.
type choice []group

// counts reports whether the items of a class are on the line, by a choice. The empty choice is weir's own number.
func (c choice) counts(k class) bool {
	has := func(g group) bool { return (g.code == Abandoned || g.code == AtEnd) == slices.Contains(c, g) }
	return has(k.usage) && has(k.cut) && !(k.cancelled && has(k.cancel))
}

// tally is what the lane's items hold for a line.
type tally struct {
	*Result
	formula    reconcile.Formula
	cells      map[class]ledger.Total
	groups     map[group]*Cause // with their items
	times      map[group]Span   // of their usage
	unreadable string           // an item that may belong to the line, or ""
	credited   bool             // a correction was carried into it
	refunds    bool             // a total below 0 is owed to the customer, unless it corrects unlined
	unlined    decimal.Decimal  // the usage of Result.before
	byHand     bool             // it has an item that isn't a window's, or one that a person has taken back
	reported   *reported        // another job's part of the line, or nil
	sharedWith []string         // the keys of the other lines that bill the same meter for a part of the period
	namesakes  []*tally         // the same for the other meters that have had its event name
	overlaps   []overlap
	fractions  bool            // an item has one
	size       decimal.Decimal // the sum of the items' absolute values
	lastMinute []ledger.Entry  // the items of the minute in which the line ends

	inconclusive bool // it differs from the items, but that may be on purpose
	onlyOfOthers bool // all of its items are other lanes'
}

func newTally(r *Result) *tally {
	return &tally{
		Result: r, formula: r.facts.Formula,
		cells: map[class]ledger.Total{}, groups: map[group]*Cause{}, times: map[group]Span{},
	}
}

// from returns the time from which usage before the line is of its invoice's period, and on no other line.
func (t *tally) from() time.Time { return cmp.Or(t.facts.Follows.End, t.InvoiceStart, t.Start) }

// add adds an item's usage, if it concerns the line.
func (t *tally) add(it *ledger.Entry) {
	if it.SubjectKind == CarryKind {
		t.noteCarry(it)
	}
	k := t.classOf(it)
	takenBack := it.Abandoned || k.cancelled
	if t.span().has(it.At) {
		t.byHand = t.byHand || takenBack || it.Lacking == "" && it.SubjectKind != ledger.Window
		t.noteWithdrawn(it)
	}
	switch {
	case standsAlone(it), neverSent(it), t.leavesToNamesake(it), !it.At.Before(t.End.Add(t.margin())):
		return
	case it.At.Before(t.Start):
		if !it.At.Before(t.from()) && !takenBack {
			t.before += 1 + int(it.Rest().Events)
			t.unlined = t.unlined.Add(totalOf(it, t.formula).Sum)
		}
		return
	case !it.At.Before(t.End):
		k.cut.code = AtEnd
		t.lastMinute = append(t.lastMinute, *it)
		if k.usage.sure {
			return
		}
	case it.At.Before(t.Start.Add(t.margin())) && !it.At.After(cmp.Or(t.exactStart, t.End)):
		k.cut.code = AtStart
	}
	t.addAs(k, it)
}

// classOf returns the class of an item that is well within the line's period.
func (t *tally) classOf(it *ledger.Entry) class {
	k := class{usage: t.fate(it), cancelled: it.Cancel != nil}
	if k.cancelled {
		k.cancel = fate(it.Cancel, &t.Line)
	}
	return k
}

func (t *tally) addToCell(k class, it *ledger.Entry) {
	c := t.cells[k]
	c.Plus(totalOf(it, t.formula))
	t.cells[k] = c
}

// addAs adds an item's usage to the cell of a class, and the item to its causes.
func (t *tally) addAs(k class, it *ledger.Entry) {
	cancel := it.Cancel
	if cancel != nil {
		t.note(k.cancel, cancel)
	}
	t.note(k.usage, it)
	t.note(k.cut, it)
	t.addToCell(k, it)
	t.size = t.size.Add(it.Value.Abs()).Add(it.Rest().Sum)
	t.fractions = t.fractions || !it.Value.IsInteger()
	if (it.Arrived() || expired(it)) && cancel == nil && k.cut.code != AtEnd {
		t.addOverlap(it, k.usage)
		if it.SubjectKind == CarryKind {
			t.facts.Gap.CarriedIn = t.facts.Gap.CarriedIn.Add(it.Value)
		}
		if cause := t.groups[k.usage]; cause != nil {
			cause.shares.add(it, t.formula, 1)
			t.facts.Missed = t.facts.Missed.including(it.At)
		}
	}
	t.offer(it)
	t.credited = t.credited || it.SubjectKind == CarryKind && it.Value.IsNegative()
}

// includeLastMinute extends the line's period to the second at which its subscription has ended, since the provider may
// cut usage there. No other line can bill the usage up to then, so the line is right to have it, and wrong to miss any
// of it. Nobody owes the rest of that minute.
func (t *tally) includeLastMinute(ended time.Time) {
	maps.DeleteFunc(t.cells, func(k class, _ ledger.Total) bool { return k.cut.code == AtEnd })
	delete(t.groups, group{code: AtEnd})
	for _, it := range t.lastMinute {
		switch k := t.classOf(&it); {
		case it.At.After(ended):
		case k.usage.sure: // add has left it out
			t.addAs(k, &it)
		default: // add has noted its causes
			t.addToCell(k, &it)
		}
	}
}

// addLacking adds usage of the line's windows that no item has.
func (t *tally) addLacking(why Code, value decimal.Decimal) {
	t.add(&ledger.Entry{Usage: ledger.Usage{At: t.End.Add(-time.Nanosecond), Value: value}, Lacking: string(why)})
}

func (t *tally) note(g group, it *ledger.Entry) {
	if g.code == "" {
		return
	}
	c := t.groups[g]
	if c == nil {
		c = &Cause{Code: g.code, Why: meanings[g.code], group: g}
		t.groups[g] = c
	}
	if it.Lacking == "" {
		c.add(it)
		t.times[g] = t.times[g].including(it.At)
	}
}

// total adds up the items that count by a choice.
func (t *tally) total(c choice) (total ledger.Total) {
	for k, cell := range t.cells {
		if c.counts(k) {
			total.Plus(cell)
		}
	}
	return total
}

// usage applies the meter's formula to that total.
func (t *tally) usage(c choice) decimal.Decimal { return t.billable(t.total(c).Numbers(t.formula)[0]) }

// reported is another job's part of a line.
type reported struct {
	amount decimal.Decimal // as weir has counted it
	whole  bool            // weir was counting from the line's start
	until  time.Time       // if that is the line's end, the other job has its level
}

// overlap is the usage in the periods of two lines of one meter. The line that ends later has it.
type overlap struct {
	earlier *tally
	cells   map[[2]group]ledger.Total // by the items' fates for this line and the earlier one
}

// addOverlap adds an item of the line's period to the first earlier line whose period has it too.
func (t *tally) addOverlap(it *ledger.Entry, own group) {
	for _, o := range t.overlaps {
		if o.earlier.span().has(it.At) {
			fates := [2]group{own, o.earlier.fate(it)}
			cell := o.cells[fates]
			cell.Plus(totalOf(it, t.formula))
			o.cells[fates] = cell
			return
		}
	}
}

// comparison is the lines that are compared together.
type comparison struct {
	*Config
	report *Report
	items  ledger.Selection
	budget *Budget

	tallies   []*tally
	tenants   map[string]map[string]bool // by customer, those whose raw usage went there
	forgotten time.Time                  // up to then, items may have been removed
	unread    error                      // why the provider couldn't tell the terms of some line
}

func (c *Config) comparison(lines []Result, b *Budget) *comparison {
	return &comparison{
		Config: c, report: &Report{Lines: lines}, items: ledger.OfCustomers(namesOf(lines)), budget: b,
		tenants: map[string]map[string]bool{},
	}
}

// without returns the tallies that don't meet a condition.
func (c *comparison) without(meets func(*tally) bool) []*tally {
	return slices.DeleteFunc(slices.Clone(c.tallies), meets)
}

// terms asks the provider about a line, unless it has answered before.
func (c *comparison) terms(ctx context.Context, t *tally) (Terms, error) {
	if t.facts.Terms != nil {
		return *t.facts.Terms, nil
	}
	terms, err := c.Provider.Terms(ctx, &t.Line, c.budget)
	if c.unread == nil {
		c.unread = err
	}
	if err == nil {
		t.facts.Terms = &terms
	}
	return terms, err
}
