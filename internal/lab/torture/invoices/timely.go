package invoices

import (
	"math"
	"slices"
	"time"
)

// This file says what the seed's runs let a line have. It looks only at the plan, never at what weir did.

// timely reports whether a row has to be on a line. It has to if a healthy run comes after both the row and the line's
// end, or if one healthy run counts it and another comes in the last two minutes.
func (p *plan) timely(r *row, l *line) bool {
	counted := false
	for _, u := range p.runs {
		switch {
		case u.fault != healthy || u.at.Before(r.recorded):
		case u.at.Add(spread + p.lag).After(l.fixed):
			return false
		case u.at.After(l.end), counted && l.end.Sub(u.at) <= 2*time.Minute:
			return true
		default:
			counted = true
		}
	}
	return false
}

// possible reports whether any relay ran between the recording of a row and the fixing of a line.
func (p *plan) possible(r *row, l *line) bool {
	return slices.ContainsFunc(p.runs, func(u run) bool {
		return u.fault != absent && !u.at.Before(r.recorded) && !u.at.Add(p.lag).After(l.fixed)
	})
}

// bounds returns the least and the most that a line may have. If all its rows are timely, both are its value.
func (p *plan) bounds(l *line) (least, most quantity) {
	var low, high []*row
	for _, r := range l.rows() {
		takesBack := r.value < 0 || r.lowers != nil
		switch {
		case p.timely(r, l):
			low, high = append(low, r), append(high, r)
		case !p.possible(r, l):
		case l.meter.name == last: // any level on the way
			return 0, math.MaxInt64
		case takesBack:
			low = append(low, r)
		default:
			high = append(high, r)
		}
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
	old.start, old.end, old.fixed = l.begins, l.start, l.start
	return p.allTimely(&old)
}

func (p *plan) allTimely(l *line) bool {
	return !slices.ContainsFunc(l.rows(), func(r *row) bool { return !p.timely(r, l) })
}
