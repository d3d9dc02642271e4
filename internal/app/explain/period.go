package explain

import (
	"slices"
	"time"
)

// calendar decides which period of an account is explained.
type calendar struct {
	at      time.Time       // a moment in it; zero for all lines of an invoice
	invoice string          // "" unless only its lines are explained
	lines   []*line         // the latest first
	periods map[string]span // by weir's meter, at that moment
	later   *calendar       // of another moment whose periods are explained too; nil if there is none
}

// period is the span of a bill, and its line.
type period struct {
	span
	line *line // nil if there is none
}

// of returns the periods to explain of an account whose usage has weir's meter.
func (c *calendar) of(a account, meter string) (all []period) {
	for ; c != nil; c = c.later {
		if !slices.ContainsFunc(all, func(p period) bool { return p.has(c.at) }) {
			all = append(all, c.atItsMoment(a, meter)...)
		}
	}
	return all
}

// nextChange returns the first time after the calendar's moment at which a period begins or ends, if that is before until.
func (c *calendar) nextChange(until time.Time) (next time.Time, found bool) {
	times := c.bounds()
	for _, l := range c.lines {
		times = append(times, l.span().From, l.span().To)
	}
	for _, at := range ordered(times) {
		if at.After(c.at) {
			return at, at.Before(until)
		}
	}
	return next, false
}

// atItsMoment is of without the later moments. Only an invoice may have several periods, or none.
func (c *calendar) atItsMoment(a account, meter string) (found []period) {
	for _, l := range c.lines {
		if l.account != a || !c.at.IsZero() && !l.span().has(c.at) {
			continue
		}
		if c.invoice == "" && l.bills() {
			return []period{{l.span(), l}}
		} else if c.invoice != "" && l.Invoice == c.invoice && !l.ahead() {
			found = append(found, period{l.span(), l})
		}
	}
	if c.invoice != "" {
		return found
	}
	s, has := c.periods[meter]
	if !has {
		s = c.periods[""]
	}
	for _, l := range c.lines {
		if l.account == a && l.bills() && !s.Known && !l.End.After(c.at) { // weir has learnt no period, but an invoice shows one
			months := 0
			for !addMonths(l.End, months+1).After(c.at) {
				months++
			}
			s = span{addMonths(l.End, months), addMonths(l.End, months+1), true}
		}
	}
	for _, l := range c.lines { // no usage is in two periods
		switch {
		case l.account != a || !l.bills():
		case l.End.After(s.From) && !l.End.After(c.at):
			s.From = l.End.UTC()
		case l.Start.Before(s.To) && l.Start.After(c.at):
			s.To = l.Start.UTC()
		}
	}
	return []period{{span: s}}
}

// addMonths keeps the day of the month, or takes the last one of a shorter month.
func addMonths(t time.Time, months int) time.Time {
	t = t.UTC()
	later := t.AddDate(0, months, 0)
	if later.Day() != t.Day() {
		return later.AddDate(0, 0, -later.Day())
	}
	return later
}

// bounds returns, in order, each time at which one of the periods may begin or end.
func (c *calendar) bounds() (bounds []time.Time) {
	accounts := map[account]bool{{}: true} // the empty one stands for those without lines
	for _, l := range c.lines {
		accounts[l.account] = true
	}
	for a := range accounts {
		for meter := range c.periods {
			for _, p := range c.of(a, meter) {
				bounds = append(bounds, p.From, p.To)
			}
		}
	}
	return ordered(bounds)
}

// fixed returns, in order, the times after which an attempt was too late for one of the lines, or for its comparison.
func (c *calendar) fixed() []time.Time {
	var times []time.Time
	for _, l := range c.lines {
		times = append(times, l.closed(), l.ComparedAt)
	}
	return ordered(times)
}

func ordered(times []time.Time) []time.Time {
	times = append([]time.Time{}, times...)
	slices.SortFunc(times, time.Time.Compare)
	return slices.CompactFunc(times, time.Time.Equal)
}
