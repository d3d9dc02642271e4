package invoices

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// This file is the model: what docs/billing/usage.md, docs/billing/levels.md and docs/billing/periods.md say that a customer owes.

// line is a metered line that the provider must finalize.
type line struct {
	tenant        *tenant
	customer      string
	meter         *meter
	period        period
	begins        time.Time // max and unique start from zero here
	start, end    time.Time // of its usage: a part of the period if the price changes
	opens, closes bound     // start and end
	fixed         time.Time // the provider counts it for the last time, unless it is regenerated
	signed        bool      // a negative total is billed
	removed       bool      // its price was replaced
	vacated       bool      // its only tenant has taken its level to another customer
	dropped       bool      // and Stripe makes no line of it
	earlier       quantity  // of a last level: what the line of the period's earlier price bills, or is listed to lack
}

// bound is where a line starts or ends.
type bound struct {
	at       time.Time
	told     time.Time // from when it is in weir.edges, or can be learnt
	needs    time.Time // it can only be learnt if the event of this time was read too
	inserted bool
	flushed  bool // the application flushes in the last minutes
	hasty    bool // or even in the last seconds
}

// planned returns a bound that the provider shows from a time on.
func (p *plan) planned(at, shown time.Time) bound {
	return bound{at: at, told: shown, inserted: p.edges == allEdges}
}

// sudden returns the bound of a change.
func (p *plan) sudden(s *subscription, at time.Time) bound {
	if s.hasty {
		return bound{at: at, told: at, flushed: true, hasty: true}
	}
	if p.edges == noEdges {
		return bound{at: at, told: at, flushed: s.flushes}
	}
	return bound{at: at, told: at.Add(announceAt), inserted: true}
}

// lines returns the lines of the periods that end by the last moment. Trials are free, and have none.
func (p *plan) lines() (all []*line) {
	for _, t := range p.tenants {
		for _, customer := range t.customers() {
			for _, s := range t.subscriptions {
				all = append(all, p.linesOf(t, customer, s)...)
			}
		}
	}
	return all
}

func (p *plan) linesOf(t *tenant, customer string, s *subscription) (all []*line) {
	closes := p.planned(s.periods[0].start, s.periods[0].start)
	for _, period := range s.periods {
		opens := closes
		if closes = p.planned(period.end, period.start); period.end.Before(period.planned) {
			closes = p.sudden(s, period.end)
		}
		if period.trial || period.end.After(p.end().Add(spread)) {
			continue
		}
		for _, m := range s.meters {
			l := line{
				tenant: t, customer: customer, meter: m, period: period,
				begins: period.start, start: period.start, end: period.end, opens: opens, closes: closes, fixed: p.fixed(period, m), signed: p.provider == Metronome,
			}
			if period.repriced == m {
				change := p.sudden(s, period.repricedAt)
				change.needs = period.start // or nothing shows that the period began with another price
				all = append(all, l.parts(change, s.flexible)...)
			} else {
				all = append(all, &l)
			}
		}
	}
	return all
}

// parts divides a line at a change of its price. In classic mode Stripe drops the usage before it.
func (l line) parts(change bound, flexible bool) []*line {
	old := l
	old.end, old.closes, old.fixed, old.removed = change.at, change, change.at, true
	if l.start, l.opens = change.at, change; flexible {
		return []*line{&old, &l}
	}
	if l.begins, old.dropped = change.at, true; l.meter.adds() {
		return []*line{&old, &l}
	}
	return []*line{&l}
}

// fixed returns when the line of a period takes no more usage. Only a plain renewal has a grace for certain at Stripe.
func (p *plan) fixed(period period, m *meter) time.Time {
	at := period.end
	if p.provider == Metronome {
		return at.Add(p.rules.Grace)
	}
	if period.ending == renewal || period.ending == cancelAtEnd {
		at = at.Add(p.rules.DraftDelay)
	}
	frozen := period.repriced == m || period.repriced != nil && !p.rules.FreezeOnlyChanged
	if frozen || period.ending == anchorReset || period.ending.cancels() && !p.rules.LastInvoiceHasGrace {
		return at
	}
	return at.Add(p.rules.Grace)
}

// flushAhead gives a row that is dated ahead the time of a flush, if its window has begun by then. The flush sends it, and
// a sum isn't dated after now. So it is owed on that time's line, and on no later one.
func (m *meter) flushAhead(r *row, flushed time.Time) {
	window := m.before.window
	if !m.changed.IsZero() && m.changed.Before(flushed) {
		window = m.after.window
	}
	if r.at.After(flushed) && !r.at.Truncate(window).After(flushed) {
		r.ahead = r.at.Sub(flushed)
		r.at = flushed
	}
}

// rows returns the part of the ledger on which the line depends.
func (l *line) rows() []*row {
	return slices.DeleteFunc(slices.Concat(l.tenant.ledger[l.meter], l.tenant.carried[l.meter.name]), func(r *row) bool {
		switch {
		case !r.at.Before(l.end):
			return true
		case l.meter.name == last: // a series keeps its level in later periods
			return false
		case l.meter.name == weighted:
			return r.at.Before(l.start.Add(-reach)) || !l.bills(r)
		case l.meter.name == sum || l.meter.name == count:
			return r.at.Before(l.start) || !l.bills(r)
		}
		return r.at.Before(l.begins) || !l.bills(r)
	})
}

// bills reports whether a row goes to the line's customer. A correction has the time of its original.
func (l *line) bills(r *row) bool { return cmp.Or(r.carriedFor, l.tenant.customer(r.at)) == l.customer }

// value returns what the line bills for some of its rows.
func (l *line) value(rows []*row) (q quantity) {
	switch l.meter.name {
	case last:
		return max(l.level(rows)-l.earlier, 0)
	case weighted:
		return accrued(rows, l.start, l.end)
	case maximum, unique: // after a price change, only what exceeds the period so far
		return l.reached(rows, l.end) - l.reached(rows, l.start)
	}
	for _, r := range rows {
		q += l.adds(r)
	}
	if l.signed {
		return q
	}
	return max(q, 0)
}

// adds returns what a row adds to a sum or a count.
func (l *line) adds(r *row) quantity {
	switch {
	case l.meter.name == sum || r.carriedFor != "":
		return r.value
	case r.value < 0:
		return -unit
	}
	return unit
}

// level returns the sum of each series' latest value, or 0 if the period has no row so far. Of two with the same time,
// the one that was recorded later holds. New dimensions end all series.
func (l *line) level(rows []*row) (q quantity) {
	rows = slices.SortedStableFunc(slices.Values(rows), func(a, b *row) int { return a.at.Compare(b.at) })
	slices.Reverse(rows)
	latest := slices.IndexFunc(rows, l.has)
	if l.repeated(rows) {
		latest = slices.IndexFunc(rows, func(r *row) bool { return r.at.Before(l.start) })
	}
	if latest < 0 {
		return 0
	}
	byRegion, seen := l.meter.byRegion(rows[latest].at), map[string]bool{}
	for _, r := range rows[latest:] {
		if name := series(r, byRegion); l.meter.byRegion(r.at) == byRegion && !seen[name] {
			seen[name] = true
			q += r.value
		}
	}
	return q
}

// has reports whether a level of the period holds on the line. A tenant that moves takes its level along.
func (l *line) has(r *row) bool {
	return !r.at.Before(l.levelsFrom()) && (l.keepsTenant() || l.bills(r) && l.tenant.customer(l.start) == l.customer)
}

// levelsFrom returns since when a level holds on the line. A period edge that the application inserts at a change of
// price begins a new period, in which only a meter with repeat keeps its level.
func (l *line) levelsFrom() time.Time {
	if l.opens.inserted && !l.meter.repeat {
		return l.begins
	}
	return l.period.start
}

// keepsTenant reports whether the tenant is the customer's at the line's end.
func (l *line) keepsTenant() bool { return l.tenant.customer(l.end) == l.customer }

// repeated reports whether the period has no level of its own so far, and gets the one before it. That goes to each
// customer that the tenant has in the line's time.
func (l *line) repeated(rows []*row) bool {
	owes := l.keepsTenant() || l.tenant.customer(l.start) == l.customer
	return l.meter.repeat && owes && !slices.ContainsFunc(rows, l.has)
}

// reached returns the sum of each series' maximum or number of keys before a time. A period keeps its dimensions.
func (l *line) reached(rows []*row, before time.Time) (q quantity) {
	highest := map[[2]string]quantity{}
	for _, r := range rows {
		if !r.at.Before(before) || slices.ContainsFunc(rows, func(fix *row) bool { return fix.lowers == r }) {
			continue
		}
		name, value := [2]string{series(r, l.meter.byRegion(l.begins)), r.key}, r.value
		if l.meter.name == unique {
			value = unit
		}
		highest[name] = max(highest[name], value)
	}
	for _, value := range highest {
		q += value
	}
	return q
}

func series(r *row, byRegion bool) string {
	if byRegion {
		return r.region
	}
	return ""
}

// accrued returns level × time between two times. Of two levels with the same key and time, the lower one holds.
func accrued(rows []*row, from, to time.Time) (q quantity) {
	until := map[string]int64{}
	for _, r := range slices.SortedFunc(slices.Values(rows), func(a, b *row) int { return cmp.Or(b.at.Compare(a.at), cmp.Compare(a.value, b.value)) }) {
		end := min(cmp.Or(until[r.key], math.MaxInt64), to.Unix())
		q += r.value / 3600 * quantity(max(end-max(r.at.Unix(), from.Unix()), 0))
		until[r.key] = r.at.Unix()
	}
	return q
}
