package year

import (
	"fmt"
	"slices"
	"time"
)

// This file adds to a seed what a plain story lacks.

// flushTakes is how long the application gives weir to send what it has flushed.
const flushTakes = 15 * time.Second

// drawBusy adds flushes, windows with several items, and floats.
func (p *plan) drawBusy(d dice) {
	p.flushes = map[time.Time][]string{}
	for k := range p.changes {
		hasty := !p.Metronome && d.oneIn(2) // each such moment costs a run
		for _, a := range p.accounts {
			switch at := p.moment(k); {
			case hasty && a.changesSuddenlyAt(at):
				p.drawFlush(d, a, at)
			case !a.changesAt(at) && d.oneIn(3):
				p.drawBusyWindow(d, a, k)
			}
		}
	}
	for _, a := range p.accounts {
		for _, rows := range a.rows {
			slices.SortStableFunc(rows, func(a, b row) int { return a.at.Compare(b.at) })
		}
		if a.size > 1 || d.oneIn(2) {
			drawDigits(d, a.rows[p.meters[1]])
		}
	}
}

// changesSuddenlyAt reports whether a line of the account ends at a time that the provider hasn't shown ahead.
func (a *account) changesSuddenlyAt(at time.Time) bool {
	for _, s := range a.subscriptions {
		for _, p := range s.periods {
			repriced := slices.ContainsFunc(p.changes, func(c change) bool { return c.at.Equal(at) })
			if repriced || at.Equal(p.end) && at.Before(p.planned) {
				return true
			}
		}
	}
	return false
}

// drawFlush has an account flushed just before a change. Its sums and counts get a row from before the minute of the
// flush, and one from its last second or dated ahead.
func (p *plan) drawFlush(d dice, a *account, changes time.Time) {
	at := changes.Add(-p.lag - flushTakes)
	if a.runsMachine(at, changes) { // a flush bills it to the microsecond, but the model counts whole units
		return
	}
	if !slices.Contains(p.runs, run{at: at}) {
		p.runs = append(p.runs, run{at: at})
	}
	p.flushes[at] = append(p.flushes[at], a.tenants...)
	for _, m := range a.meters {
		if m.addsRows() {
			a.addRow(d, m, at.Truncate(time.Minute).Add(-time.Second-d.below(time.Minute)), at)
			a.addRow(d, m, pick(d, at, changes.Add(-time.Second)), at)
		}
	}
}

// runsMachine reports whether the account has a time-weighted level between two times.
func (a *account) runsMachine(from, to time.Time) bool {
	runs := func(r row) bool { return r.at.Before(to) && r.recorded.After(from) }
	return slices.ContainsFunc(a.meters, func(m meter) bool {
		return m.aggregate == weighted && slices.ContainsFunc(a.rows[m], runs)
	})
}

// drawBusyWindow gives an hour before the k-th moment rows that different runs send, the last of them days later. Another
// row is dated ahead.
func (p *plan) drawBusyWindow(d dice, a *account, k int) {
	moment := p.moment(k)
	at := moment.Add(-2 * time.Hour).Truncate(time.Minute)
	for _, m := range a.meters {
		if !m.addsRows() {
			continue
		}
		first := a.addRow(d, m, at, at)
		a.addRow(d, m, at.Add(time.Second), moment)
		a.addRow(d, m, moment.Add(pick(d, time.Minute, 8*time.Minute, 70*time.Minute)), moment.Add(sendsAt))
		late := p.moment(k + 1).Add(pick(d, day, day, 6*day))
		switch {
		case late.After(p.moment(p.changes)): // the story leaves no time to settle it
		case d.oneIn(2):
			a.addRow(d, m, at.Add(2*time.Second), late)
		default:
			first.value = -first.value
			first.recorded = late
			a.rows[m] = append(a.rows[m], first)
		}
	}
}

func (a *account) addRow(d dice, m meter, at, recorded time.Time) row {
	r := row{tenant: a.name, at: at, recorded: recorded, value: 1 + d.Int64N(99*a.size)}
	a.rows[m] = append(a.rows[m], r)
	return r
}

// drawDigits makes floats of a sum's values, with more digits than a provider takes. Their first five decimals are 0, so
// that no rounding moves a unit or a cent. Corrections and their rows stay whole: otherwise a line could have 9.999999,
// which an invoice shows as 9.
func drawDigits(d dice, rows []row) {
	for i, r := range rows {
		if !slices.ContainsFunc(rows, func(o row) bool { return o.at.Equal(r.at) && o.value < 0 }) {
			rows[i].digits = fmt.Sprintf(".00000%08d", d.IntN(100_000_000))
		}
	}
}
