package invoice

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// group is a reason for which items may be on a line although weir doesn't count them, or the reverse. The zero value
// is no such reason.
type group struct {
	code  Code
	sure  bool // the items can't be on the line
	draft bool // JustBefore refers to the draft
}

// fate returns the group of an item for a line.
func fate(it *item, l *Line) group {
	untried := it.attempted == nil || !l.Estimated && it.attempted.After(l.Fixed.Add(time.Second)) // the provider's times are whole seconds
	switch {
	case it.lacking != "":
		return group{code: it.lacking, sure: true}
	case it.abandoned:
		return group{code: Abandoned}
	case it.state.Open():
		return group{code: Unsent, sure: untried}
	case it.state == machine.Quarantined:
		return group{code: Quarantined, sure: untried}
	case it.state == machine.Rejected:
		return group{code: Rejected, sure: true}
	case it.accepted == nil: // without an attempt, another copy of the database may have sent it
		return group{code: Uncertain, sure: untried && it.attempted != nil}
	case it.accepted.After(l.Fixed):
		return group{code: Late, sure: untried && it.attempted != nil}
	case it.accepted.After(l.Fixed.Add(-lag)):
		return group{code: JustBefore}
	case it.accepted.After(l.Drafted):
		return group{code: DuringGrace}
	case it.accepted.After(l.Drafted.Add(-lag)):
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

// cell adds up the items of a class.
type cell struct {
	events int64
	sum    decimal.Decimal
	at     time.Time         // the latest second
	id     int64             // the latest item of that second
	level  decimal.Decimal   // its value
	levels []decimal.Decimal // all values of that second
}

func (c *cell) add(id int64, u reconcile.Usage) {
	c.events, c.sum = c.events+1, c.sum.Add(u.Value)
	if u.At.After(c.at) {
		c.at, c.id, c.levels = u.At, 0, c.levels[:0]
	}
	if u.At.Equal(c.at) && id > c.id {
		c.id, c.level = id, u.Value
	}
}

// tally is what the lane's items hold for a line.
type tally struct {
	*Result
	formula    reconcile.Formula
	cells      map[class]*cell
	groups     map[group]*Cause // with their items
	unreadable string           // an item that may belong to the line, or ""
	credited   bool             // a correction was carried into it
	byHand     bool             // it has an item that isn't a window's, or one that a person has taken back
	reported   *reported        // another job's part of the line, or nil
	shared     bool             // another line bills the same meter for a part of the period
}

// add adds an item's usage, if it concerns the line. cancel is the item that cancels it, or nil.
func (t *tally) add(it, cancel *item, u reconcile.Usage) {
	if it.SubjectKind == CarryKind {
		t.noteCarry(it, u.Value)
	}
	k := class{usage: fate(it, &t.Line), cancelled: cancel != nil}
	if it.lacking == "" && (it.SubjectKind != "window" || it.abandoned || cancel != nil) && (Span{t.Start, t.End}).has(u.At) {
		t.byHand = true
	}
	switch {
	case u.At.Before(t.Start):
		if !t.InvoiceStart.IsZero() && !u.At.Before(t.InvoiceStart) && !it.abandoned && cancel == nil {
			t.before++
		}
		return
	case !u.At.Before(t.End.Add(time.Minute)), t.Sharp && !u.At.Before(t.End), it.abandoned && it.attempted == nil:
		return
	case !u.At.Before(t.End):
		if k.cut.code = AtEnd; k.usage.sure {
			return
		}
	case !t.Sharp && u.At.Before(t.Start.Add(time.Minute)):
		k.cut.code = AtStart
	}
	if cancel != nil {
		k.cancel = fate(cancel, &t.Line)
		t.note(k.cancel, cancel)
	}
	t.note(k.usage, it)
	t.note(k.cut, it)
	c := t.cells[k]
	if c == nil {
		c = &cell{}
		t.cells[k] = c
	}
	c.add(it.rank(), u)
	t.offer(it)
	t.credited = t.credited || it.SubjectKind == CarryKind && u.Value.IsNegative()
	if t.formula == reconcile.Last && u.At.Equal(c.at) && !slices.ContainsFunc(c.levels, u.Value.Equal) {
		c.levels = append(c.levels, u.Value)
	}
}

func (t *tally) note(g group, it *item) {
	if g.code == "" {
		return
	}
	c := t.groups[g]
	if c == nil {
		c = &Cause{Code: g.code, Why: meanings[g.code], sure: g.sure}
		t.groups[g] = c
	}
	if it.lacking == "" {
		c.add(it)
	}
}

// usage applies the meter's formula to the items that count by a choice. A negative total bills 0, unless the line
// shows one. For a level, tied has all values of the latest second.
func (t *tally) usage(c choice) (value decimal.Decimal, tied []decimal.Decimal) {
	latest := &cell{}
	for k, cell := range t.cells {
		switch {
		case !c.counts(k):
		case t.formula == reconcile.Sum:
			value = value.Add(cell.sum)
		case t.formula == reconcile.Count:
			value = value.Add(decimal.NewFromInt(cell.events))
		case cell.at.After(latest.at):
			latest, value, tied = cell, cell.level, slices.Clone(cell.levels)
		case cell.at.Equal(latest.at):
			if tied = append(tied, cell.levels...); cell.id > latest.id {
				latest, value = cell, cell.level
			}
		}
	}
	if t.Quantity.IsNegative() {
		return value, tied
	}
	return decimal.Max(value, decimal.Zero), tied
}
