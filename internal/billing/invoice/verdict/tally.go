package verdict

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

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

// Tally is what the lane's items hold for a line.
type Tally struct {
	*Result
	formula    ledger.Formula
	cells      map[class]ledger.Total
	groups     map[group]*Cause     // with their items
	times      map[group]feeds.Span // of their usage
	unreadable string               // an item that may belong to the line, or ""
	credited   bool                 // a correction was carried into it
	refunds    bool                 // a total below 0 is owed to the customer, unless it corrects unlined
	unlined    decimal.Decimal      // the usage of Result.EarlierItems
	byHand     bool                 // it has an item that isn't a window's, or one that a person has taken back
	reported   *reported            // another job's part of the line, or nil
	sharedWith []string             // the keys of the other lines that bill the same meter for a part of the period
	namesakes  []*Tally             // the same for the other meters that have had its event name
	overlaps   []overlap
	fractions  bool            // an item has one
	size       decimal.Decimal // the sum of the items' absolute values
	lastMinute []ledger.Entry  // the items of the minute in which the line ends

	inconclusive bool // it differs from the items, but that may be on purpose
	onlyOfOthers bool // all of its items are other lanes'
}

func newTally(r *Result) *Tally {
	return &Tally{
		Result: r, formula: r.Facts.Formula,
		cells: map[class]ledger.Total{}, groups: map[group]*Cause{}, times: map[group]feeds.Span{},
	}
}

// from returns the time from which usage before the line is of its invoice's period, and on no other line.
func (t *Tally) from() time.Time { return cmp.Or(t.Facts.Follows.End, t.InvoiceStart, t.Start) }

// add adds an item's usage, if it concerns the line.
func (t *Tally) add(it *ledger.Entry) {
	if it.SubjectKind == ledger.Carry {
		t.NoteCarry(it)
	}
	k := t.classOf(it)
	takenBack := it.Abandoned || k.cancelled
	if t.Span().Has(it.At) {
		t.byHand = t.byHand || takenBack || it.Lacking == "" && it.SubjectKind != ledger.Window
		t.noteWithdrawn(it)
	}
	switch {
	case StandsAlone(it), neverSent(it), t.isSparedFrom(it), t.leavesToNamesake(it), !it.At.Before(t.End.Add(t.Margin())):
		return
	case it.At.Before(t.Start):
		if !it.At.Before(t.from()) && !takenBack {
			t.EarlierItems += 1 + int(it.Rest().Events)
			t.unlined = t.unlined.Add(TotalOf(it, t.formula).Sum)
		}
		return
	case !it.At.Before(t.End):
		k.cut.code = AtEnd
		t.lastMinute = append(t.lastMinute, *it)
		if k.usage.sure {
			return
		}
	case it.At.Before(t.Start.Add(t.Margin())) && !it.At.After(cmp.Or(t.exactStart, t.End)):
		k.cut.code = AtStart
	}
	t.addAs(k, it)
}

// classOf returns the class of an item that is well within the line's period.
func (t *Tally) classOf(it *ledger.Entry) class {
	k := class{usage: t.fate(it), cancelled: it.Cancel != nil}
	if k.cancelled {
		k.cancel = fate(it.Cancel, &t.Line)
	}
	return k
}

func (t *Tally) addToCell(k class, it *ledger.Entry) {
	c := t.cells[k]
	c.Plus(TotalOf(it, t.formula))
	t.cells[k] = c
}

// addAs adds an item's usage to the cell of a class, and the item to its causes.
func (t *Tally) addAs(k class, it *ledger.Entry) {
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
		if it.SubjectKind == ledger.Carry {
			t.Facts.Gap.CarriedIn = t.Facts.Gap.CarriedIn.Add(it.Value)
		}
		if cause := t.groups[k.usage]; cause != nil {
			cause.shares.add(it, t.formula, 1)
			t.Facts.Missed = t.Facts.Missed.Including(it.At)
			t.Facts.Waited = t.Facts.Waited || hasWaited(it)
		}
	}
	t.offer(it)
	t.credited = t.credited || it.SubjectKind == ledger.Carry && it.Value.IsNegative()
}

// includeLastMinute extends the line's period to the second at which its subscription has ended, since the provider may
// cut usage there. No other line can bill the usage up to then, so the line is right to have it, and wrong to miss any
// of it. Nobody owes the rest of that minute.
func (t *Tally) includeLastMinute(ended time.Time) {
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
func (t *Tally) addLacking(why Code, value decimal.Decimal) {
	t.add(&ledger.Entry{At: t.End.Add(-time.Nanosecond), Value: value, Lacking: string(why)})
}

func (t *Tally) note(g group, it *ledger.Entry) {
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
		t.times[g] = t.times[g].Including(it.At)
	}
}

// total adds up the items that count by a choice.
func (t *Tally) total(c choice) (total ledger.Total) {
	for k, cell := range t.cells {
		if c.counts(k) {
			total.Plus(cell)
		}
	}
	return total
}

// usage applies the meter's formula to that total.
func (t *Tally) usage(c choice) decimal.Decimal { return t.Billable(t.total(c).Numbers(t.formula)[0]) }

// reported is another job's part of a line.
type reported struct {
	amount decimal.Decimal // as weir has counted it
	whole  bool            // weir was counting from the line's start
	until  time.Time       // if that is the line's end, the other job has its level
}

// overlap is the usage in the periods of two lines of one meter. The line that ends later has it.
type overlap struct {
	earlier *Tally
	cells   map[[2]group]ledger.Total // by the items' fates for this line and the earlier one
}

// addOverlap adds an item of the line's period to the first earlier line whose period has it too.
func (t *Tally) addOverlap(it *ledger.Entry, own group) {
	for _, o := range t.overlaps {
		if o.earlier.Span().Has(it.At) {
			fates := [2]group{own, o.earlier.fate(it)}
			cell := o.cells[fates]
			cell.Plus(TotalOf(it, t.formula))
			o.cells[fates] = cell
			return
		}
	}
}

// terms asks about the line, unless the provider has answered before.
func (t *Tally) terms(ask AskTerms) (feeds.Terms, error) {
	if t.Facts.Terms != nil {
		return *t.Facts.Terms, nil
	}
	terms, err := ask(&t.Line)
	if err == nil {
		t.Facts.Terms = &terms
	}
	return terms, err
}

// HasAllUsage reports whether no usage of the line is in an item that the lane can't read, or is another job's.
func (t *Tally) HasAllUsage() bool { return t.unreadable == "" && t.reported == nil }
