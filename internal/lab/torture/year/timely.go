package year

import (
	"slices"
	"time"
)

// This file says what the seed's runs let a line have, and what can be carried. It never looks at what weir did.

// oldest is the age of usage that both providers take, less a day.
const oldest = 33 * day

// sent returns the run by which a row must be sent: when its window is over, or weir can know that its line ends. The
// window of a maximum or of keys lasts for the whole period, so those go by the setting every instead.
func (p *plan) sent(r row, l *line) time.Time {
	due := nextHour(r.at).Add(grace)
	if l.meter.aggregate == maximum || l.meter.aggregate == unique {
		due = r.at.Add(peakWait)
	}
	if l.foreseen {
		due = earliest(due, l.to.Add(-grace))
	} else if !p.Metronome {
		due = earliest(due, l.to.Add(learnsAt))
	}
	at := p.nextRun(due, r.recorded, r.decided, l.told)
	if l.has(r.at) && at.Sub(r.at) > oldest { // it has to be carried
		return p.nextEvening(at.Add(day))
	}
	return at
}

// timely reports whether an invoiced line must have a row.
func (p *plan) timely(r row, l *line, rows []row) bool {
	if l.fate == invoiced && p.flushCatches(r, l) {
		return true
	}
	sent := p.sent(r, l)
	beyond := func(later row) bool {
		return later.tenant == r.tenant && !later.at.Before(l.to) && later.at.Before(nextHour(r.at))
	}
	if !l.foreseen && l.meter.adds() && slices.ContainsFunc(rows, beyond) { // its window has to be divided first
		sent = p.nextRun(sent, l.to.Add(learnsAt))
	}
	return l.fate == invoiced && sent.Add(p.lag).Before(l.fixed)
}

// flushCatches reports whether a flush just before a line's end gets a row of a sum or a count onto it. It may miss the
// line's last minute, and a row that is dated ahead.
func (p *plan) flushCatches(r row, l *line) bool {
	at := l.to.Add(-p.lag - flushTakes)
	if !l.meter.addsRows() || !slices.Contains(p.flushes[at], r.tenant) || at.Sub(r.at) > oldest {
		return false
	}
	return !latest(r.at, r.recorded, l.told).After(at) && r.at.Before(l.to.Truncate(time.Minute))
}

// reading is what the provider can have counted when it fixes a line, apart from carries. For a level, that includes
// the period's earlier lines.
type reading struct {
	*line
	right       int64 // with all rows
	least, most int64
	possible    []int64
	fall        int64 // the most by which late rows lower it for a while
}

// readings returns one for each invoiced line of a period.
func (p *plan) readings(c cycle, rows []row) (all []reading) {
	c = c.with()
	for i, l := range c {
		over := c[:i+1]
		if l.meter.adds() {
			over = cycle{l}
		}
		late := slices.DeleteFunc(slices.Clone(rows), func(r row) bool {
			return !r.at.Before(l.to) || p.timely(r, l, rows)
		})
		without := func(missed func(row) bool) int64 {
			return over.value(slices.DeleteFunc(slices.Clone(rows), func(r row) bool {
				return missed(r) && slices.Contains(late, r)
			}))
		}
		r := reading{line: l, right: over.value(rows)}
		r.possible = []int64{
			without(func(r row) bool { return r.value > 0 }),
			without(func(r row) bool { return r.value < 0 }) + l.advance(rows),
		}
		slices.SortStableFunc(late, func(a, b row) int { return a.recorded.Compare(b.recorded) })
		var highest int64
		for _, first := range late {
			before := without(func(r row) bool { return !r.recorded.Before(first.recorded) })
			r.possible = append(r.possible, before)
			highest = max(highest, before)
			r.fall = max(r.fall, highest-before)
		}
		r.least = max(slices.Min(r.possible), 0)
		r.most = slices.Max(r.possible)
		all = append(all, r)
	}
	return all
}

// advance returns what a time-weighted line can have too much: the period's last two minutes are sent ahead, and a
// machine may stop in them.
func (l *line) advance(rows []row) (total int64) {
	for _, r := range rows {
		if l.foreseen && r.stops && l.has(r.at) && r.recorded.After(l.to.Add(sendsAt)) {
			total += l.to.Unix() - r.recorded.Unix()
		}
	}
	return total
}

// excess returns how much of a period can be billed before it is corrected.
func (p *plan) excess(c cycle, rows []row, insisted bool) (total int64) {
	for _, r := range p.readings(c, rows) {
		total += max(r.most-r.right, r.fall)
	}
	corrections := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r.value > 0 })
	for _, l := range c {
		if p.owes(l, insisted) {
			total -= cycle{l}.value(corrections)
		}
	}
	return total
}

// owes reports whether a line has no invoice, and its usage is to be billed all the same.
func (p *plan) owes(l *line, insisted bool) bool {
	return l.fate == dropped || l.fate.waivable() && (insisted || p.choices[l.fate] == carry)
}

// loss is the most that can miss a line, before any correction.
type loss struct {
	missed   int64
	stranded int64 // the part of it that no other line plainly takes
	included int64 // how many units of the line's price can be left
}

func (p *plan) loss(b *bill, c cycle, l *line) loss {
	lost := loss{included: l.price.included}
	var earlier int64 // the most of a level that earlier lines bill
	for _, r := range p.readings(c, b.usage) {
		if r.line == l {
			lost.missed = r.most - r.least
			lost.included = max(l.price.included-max(r.least-earlier, 0), 0)
		} else if !l.meter.adds() {
			earlier = max(earlier, r.most)
		}
	}
	if !l.meter.adds() {
		if l.fate != invoiced {
			lost.missed = c.highestDebt(l, b.usage)
		}
		if !c.takesPeak(l) {
			lost.stranded = lost.missed
		}
		return lost
	}
	lost.missed = 0
	for _, r := range b.usage {
		if !l.has(r.at) || r.value < 0 || p.timely(r, l, b.usage) {
			continue
		}
		units := cycle{l}.value([]row{r})
		lost.missed += units
		if !p.carries(b, l, p.sent(r, l)) {
			lost.stranded += units
		}
	}
	return lost
}

// missesOnlyRemainder reports whether all that a line can miss is plainly the remainder of its bill: late usage of its
// last day, or a tenth of a sum.
func (p *plan) missesOnlyRemainder(b *bill, c cycle, l *line) bool {
	if l.fate != invoiced {
		return false
	}
	old := slices.ContainsFunc(b.usage, func(r row) bool {
		counts := l.has(r.at) || !l.meter.adds() && r.at.Before(l.to)
		return counts && !l.onLastDay(r) && !p.timely(r, l, b.usage)
	})
	if !old || !l.meter.adds() {
		return !old
	}
	return 10*p.loss(b, c, l).missed <= p.readings(cycle{l}, b.usage)[0].least
}

func (l *line) onLastDay(r row) bool { return l.has(r.at) && l.to.Sub(r.at) < day }

// highestDebt returns the most that the level of a line without an invoice can seem to owe, until it is corrected.
func (c cycle) highestDebt(l *line, rows []row) int64 {
	debt := c.debt(l, rows)
	for _, fix := range rows {
		if fix.at.Before(l.to) && fix.recorded.After(l.to) {
			known := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !r.recorded.Before(fix.recorded) })
			debt = max(debt, c.debt(l, known))
		}
	}
	return debt
}

// takesPeak reports whether a period's last line plainly takes the peak or the keys of a dropped one, on its last day.
func (c cycle) takesPeak(l *line) bool {
	open := c.final()
	dearer := slices.ContainsFunc(c, func(other *line) bool { return open.price.unit > other.price.unit })
	return l.fate == dropped && open.foreseen && !dearer
}

// carries reports whether usage that misses a line, and is sent by a time, plainly gets to an invoice. An event
// shows what a classic change drops, and the invoice shows the rest at the latest.
func (p *plan) carries(b *bill, l *line, sent time.Time) bool {
	if l.fate.waivable() && p.choices[l.fate] != carry {
		return false
	}
	atOnce := l.fate == invoiced || p.takes(b, l, latest(l.to.Add(time.Hour), sent))
	return atOnce && (l.fate == dropped || p.takes(b, l, latest(l.finalized, sent)))
}

// takes reports whether usage whose loss is proved at a time can be carried to an invoice, at no higher rate. weir has
// a day for that.
func (p *plan) takes(b *bill, own *line, proved time.Time) bool {
	lines := b.lines()
	for _, at := range []time.Time{p.nextRun(proved), p.nextRun(proved.Add(day))} {
		i := slices.IndexFunc(lines, func(l *line) bool { return l.has(at) })
		if i < 0 || lines[i] == own || lines[i].price.unit > own.price.unit {
			return false
		}
		if open := lines[i]; open.fate != invoiced && (open.price.included > 0 || !p.carries(b, open, at)) {
			return false
		}
	}
	return true
}
