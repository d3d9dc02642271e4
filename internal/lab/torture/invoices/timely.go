package invoices

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// This file says what the seed's runs let a line have. It looks only at the plan, never at what weir did.

const (
	// horizon is how long weir may send an item again, less the hour by which it rounds.
	horizon = 22 * time.Hour
	// eventsStay is how long Stripe lists an event.
	eventsStay = 30 * 24 * time.Hour
	// longestWait is more than any meter's every.
	longestWait = 25 * time.Hour
)

// takes is how old usage may be, less a day.
var takes = map[Provider]time.Duration{Stripe: 34 * 24 * time.Hour, Metronome: 33 * 24 * time.Hour}

// timely reports whether a row has to be on a line: whether a healthy run comes in time, at which the row is due.
func (p *plan) timely(r *row, l *line) bool {
	if r.job {
		return true
	}
	known := p.known(l.closes)
	var counted, tried time.Time // the first healthy run; the first of the faulty ones since
	for _, u := range p.runs {
		switch {
		case u.fault == absent || u.at.Before(r.recorded):
			continue
		case u.at.Add(spread + p.lag).After(l.fixed), u.at.Sub(r.at) > takes[p.provider], !tried.IsZero() && u.at.Sub(tried) > horizon:
			return false
		case u.fault != healthy:
			tried = earliest(tried, u.at)
			continue
		case !tried.IsZero() && p.agesUnanswered(r, tried, u.at) && l.sharesHour(r):
			return false
		case counted.IsZero() && p.joinsUncertain(r, l, u.at):
			return false
		}
		ending := l.end.Sub(u.at) <= 2*time.Minute
		if ending && (!u.at.Before(known) || l.flushCatches(r, u.at)) || !counted.IsZero() && u.at.Sub(counted) > longestWait {
			return true
		}
		counted, tried = earliest(counted, u.at), time.Time{}
	}
	return false
}

// flushCatches reports whether a flush that a run serves shortly before a line's end gets a row onto the line. It may miss
// the line's last minute, and a row that is dated ahead.
func (l *line) flushCatches(r *row, at time.Time) bool {
	return l.closes.flushed && at.Before(l.end) && r.at.Before(l.end.Truncate(time.Minute)) && !r.at.After(at)
}

// agesUnanswered reports whether a row's item may lose Stripe's answer from one time on, and then grow old before another.
// After a time without a relay, its age counts from its usage: see "Old items" in docs/operate/failover.md. If the hour's sum
// doesn't tell which of its old items have arrived, they wait for a person.
func (p *plan) agesUnanswered(r *row, from, until time.Time) bool {
	old := r.at.Truncate(time.Hour).Add(horizon + time.Hour)
	return p.provider == Stripe && until.Add(spread).After(old) && slices.ContainsFunc(p.runs, func(u run) bool {
		return (u.fault == unanswered || u.fault == killedAfter) && !u.at.Before(from) && u.at.Before(old)
	})
}

// joinsUncertain reports whether a row is old at a time, and its hour may have an earlier item that is uncertain for good.
// If that item is 2, and the old ones are 1 and -1, a sum of 2 at Stripe doesn't tell whether another copy of the database
// has sent them. So they wait for a person: see "Old items" in docs/operate/failover.md.
func (p *plan) joinsUncertain(r *row, l *line, at time.Time) bool {
	hour := r.at.Truncate(time.Hour)
	if p.provider != Stripe || at.Add(spread).Before(hour.Add(horizon+time.Hour)) {
		return false
	}
	return slices.ContainsFunc(l.tenant.ledger[l.meter], func(other *row) bool {
		return other.at.Truncate(time.Hour).Equal(hour) && p.staysUnanswered(other.recorded, r.recorded)
	})
}

// staysUnanswered reports whether a run between two times loses answers, and no healthy one follows within the horizon.
func (p *plan) staysUnanswered(from, until time.Time) bool {
	for i, u := range p.runs {
		if u.fault != unanswered && u.fault != killedAfter || u.at.Before(from) || !u.at.Before(until) {
			continue
		}
		retries := func(next run) bool { return next.fault == healthy && next.at.Sub(u.at) <= horizon }
		if !slices.ContainsFunc(p.runs[i:], retries) {
			return true
		}
	}
	return false
}

// sharesHour reports whether another row adds to the provider's sum for a row's hour.
func (l *line) sharesHour(r *row) bool {
	return slices.ContainsFunc(l.tenant.ledger[l.meter], func(other *row) bool {
		return other != r && other.at.Truncate(time.Hour).Equal(r.at.Truncate(time.Hour))
	})
}

// earliest returns the first time, unless it is zero.
func earliest(first, next time.Time) time.Time {
	if first.IsZero() {
		return next
	}
	return first
}

// known returns from when weir knows a bound: once it is inserted, or once a run that reaches the provider is due to ask.
func (p *plan) known(b bound) time.Time {
	if b.inserted {
		return b.told
	}
	never := p.runs[len(p.runs)-1].at.Add(time.Second)
	if !b.needs.IsZero() && p.known(bound{told: b.needs}).Sub(b.needs) > eventsStay {
		return never
	}
	var before time.Time
	for _, u := range p.runs {
		if u.fault == absent {
			continue
		}
		if u.fault != outage && u.at.After(b.told) && u.at.Sub(before) > p.learnEvery+spread {
			return u.at
		}
		before = u.at
	}
	return never
}

// blurred reports whether usage from a bound's minute on may have been counted before weir knew the bound. The ledger
// alone doesn't say what the lines around it can have then.
func (p *plan) blurred(l *line, b bound) bool {
	known, from, earlier := p.known(b), b.at.Truncate(time.Minute), time.Duration(0)
	if !b.inserted && !b.needs.IsZero() && known.Sub(b.at) > eventsStay { // Stripe has forgotten when the price changed
		known = p.runs[len(p.runs)-1].at.Add(time.Second)
	}
	if l.meter.name == weighted {
		earlier = reach
	}
	return slices.ContainsFunc(l.tenant.ledger[l.meter], func(r *row) bool {
		return !r.at.Before(from.Add(-earlier)) && slices.ContainsFunc(p.runs, func(u run) bool {
			return u.fault != absent && !u.at.Before(r.recorded) && !u.at.Before(from) && u.at.Before(known)
		})
	})
}

// possible reports whether any relay ran between the recording of a row and the fixing of a line.
func (p *plan) possible(r *row, l *line) bool {
	return slices.ContainsFunc(p.runs, func(u run) bool {
		return u.fault != absent && !u.at.Before(r.recorded) && !u.at.Add(p.lag).After(cmp.Or(l.period.regenerated, l.fixed))
	})
}

// repeats reports whether a level has to be repeated on a line: a healthy run within it knows its start and the level.
func (p *plan) repeats(l *line) bool {
	ready, until, counted := p.known(l.opens), l.end, false
	if renewed := p.known(p.planned(l.period.planned, l.period.start)); renewed.After(ready) { // the subscription goes on
		ready = renewed
	}
	if l.movesWithin() {
		until = l.tenant.moved
	}
	var recorded time.Time
	for _, r := range l.rows() {
		if r.at.Before(l.start) {
			recorded = r.recorded
		}
	}
	for _, u := range p.runs {
		if u.fault == healthy && counted && u.at.After(l.start) && !u.at.Before(ready) && u.at.Before(until) {
			return p.timely(&row{at: l.start, recorded: l.start}, l)
		}
		counted = counted || u.fault == healthy && !u.at.Before(recorded)
	}
	return false
}

// restates reports whether a run comes in time to send a level again, if a line has a new price or gains the tenant.
func (p *plan) restates(l *line) bool {
	if l.start.After(l.period.start) && !p.timely(&row{at: l.start, recorded: p.known(l.opens)}, l) {
		return false
	}
	return !l.movesWithin() || !l.keepsTenant() || p.timely(&row{at: l.tenant.moved, recorded: l.tenant.moved}, l)
}

// staysBehind reports whether only a tenant's former customer may pay for a level, as no run follows the move in time.
func (p *plan) staysBehind(l *line) bool {
	arrives := l.meter.name == last && l.movesWithin() && l.keepsTenant()
	return arrives && !p.restates(l) && !slices.ContainsFunc(l.rows(), l.bills)
}

func (l *line) losesLevel() bool { return l.meter.name == last && l.movesWithin() && !l.keepsTenant() }

// vacates reports whether a line must bill nothing after its tenant has left: the subscription and a level of its period
// were known by then, and a run follows in time. Otherwise it may also keep the level.
func (p *plan) vacates(l *line) bool {
	moved := l.tenant.moved
	counted := func(r *row) bool { return l.has(r) && r.recorded.Before(moved.Add(-time.Minute)) }
	return p.known(bound{told: l.start}).Before(moved) && slices.ContainsFunc(l.rows(), counted) &&
		p.timely(&row{at: moved, recorded: moved}, l)
}

func (l *line) movesWithin() bool {
	return l.tenant.moved.After(l.start) && l.tenant.moved.Before(l.end)
}

// bounds returns the least and the most that a line may have. If all its rows are timely, both are its value.
func (p *plan) bounds(l *line) (least, most quantity) {
	if l.meter.name == weighted {
		return p.levelBounds(l)
	}
	if l.vacated && p.vacates(l) {
		return 0, 0
	}
	if l.vacated || l.meter.name == last && l.repeated(l.rows()) && !p.repeats(l) {
		return 0, math.MaxInt64
	}
	if l.meter.name == last && !p.restates(l) {
		return 0, math.MaxInt64
	}
	var low, high []*row
	for _, r := range l.rows() {
		switch {
		case p.timely(r, l):
			low, high = append(low, r), append(high, r)
		case !p.possible(r, l) && !l.meter.repeat:
		case l.meter.name == last: // any level on the way
			return 0, math.MaxInt64
		case r.lowers != nil && !slices.Contains(low, r.lowers):
		case r.value < 0 || r.lowers != nil:
			low = append(low, r)
		default:
			high = append(high, r)
		}
	}
	// A maximum is sent in gains. If an earlier one may be stuck, a later, timely row doesn't make up for it.
	stuck := l.meter.name == maximum && slices.ContainsFunc(high, func(r *row) bool {
		return !slices.Contains(low, r) && slices.ContainsFunc(low, func(later *row) bool { return later.recorded.After(r.recorded) && p.timely(later, l) })
	})
	if stuck {
		low = nil
	}
	if l.shares() {
		if p.settled(l) {
			return l.reached(low, l.end) - l.reached(high, l.start), l.reached(high, l.end) - l.reached(low, l.start)
		}
		return 0, l.reached(high, l.end)
	}
	return l.value(low), l.value(high)
}

// shares reports whether a line bills what a maximum or a number of keys has gained since a price change.
func (l *line) shares() bool {
	return (l.meter.name == maximum || l.meter.name == unique) && l.begins.Before(l.start)
}

// settled reports whether all usage before the price change of such a line was timely. If not, a gain may be at either
// price, and only the sum of the period's lines is known.
func (p *plan) settled(l *line) bool {
	old := *l
	old.start, old.end, old.closes, old.fixed = l.begins, l.start, l.opens, l.start
	return p.allTimely(&old)
}

func (p *plan) allTimely(l *line) bool {
	return !slices.ContainsFunc(l.rows(), func(r *row) bool { return !p.timely(r, l) })
}

// levelBounds is bounds for a time-weighted line. It has an exact value if each level is either timely or too late, and
// the time that passes is timely too.
func (p *plan) levelBounds(flushed *line) (least, most quantity) {
	l := *flushed
	l.closes.flushed = false // a flush doesn't bill the time that is left
	passes := func(from, at time.Time) bool {
		if ending := l.end.Add(-2 * time.Minute); at.After(ending) {
			at = ending
		}
		return p.timely(&row{at: from.Truncate(time.Hour), recorded: at}, &l)
	}
	var rows []*row
	for _, r := range l.rows() {
		if !p.possible(r, &l) {
			continue
		}
		stuck := slices.ContainsFunc(p.runs, func(u run) bool { return u.at.After(r.at) && u.at.Sub(r.at) < reach && !passes(r.at, u.at) })
		if stuck || !p.timely(r, &l) || !passes(r.at, r.at.Add(reach)) {
			return -math.MaxInt64, math.MaxInt64
		}
		rows = append(rows, r)
	}
	return l.value(rows), l.value(rows)
}
