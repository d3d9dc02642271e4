package invoices

import (
	"slices"
	"time"
)

// tenant is a tenant of weir. If it moves to another customer, both have the same subscriptions all along.
type tenant struct {
	key           string
	moved         time.Time   // right after a flush and a healthy run; zero if it doesn't move
	flushes       []time.Time // besides those before a move or a change
	subscriptions []*subscription
	carried       map[string][]*row // by meter; see readCarries
	ledger        map[*meter][]*row // in the order of recording
}

// customer returns the customer whom usage of a time belongs to.
func (t *tenant) customer(at time.Time) string {
	if t.moved.IsZero() || at.Before(t.moved) {
		return "cus_" + t.key
	}
	return "cus_" + t.key + "_new"
}

func (t *tenant) customers() []string {
	return slices.Compact([]string{t.customer(time.Time{}), t.customer(t.moved)})
}

// subscription is the story of a subscription.
type subscription struct {
	meters    []*meter
	flexible  bool // the billing mode
	intervals int  // in a period
	flushes   bool // before a change for which no edge is inserted
	hasty     bool // it inserts no edge for a change, and flushes only seconds before
	periods   []period
}

// period is a billing period. The last one of a subscription that isn't cancelled goes on after the last moment.
type period struct {
	start, end  time.Time
	planned     time.Time // the end that the provider shows at the start
	trial       bool
	ending      ending
	repriced    *meter // nil if no price changes
	repricedAt  time.Time
	regenerated time.Time // when its invoice is voided and counted again; zero if it isn't
}

// ending is why a period ends.
type ending string

const (
	renewal     ending = "renewal"
	anchorReset ending = "anchor reset"
	cancelAtEnd ending = "cancellation at the period's end"
	cancelNow   ending = "cancellation with a last invoice"
)

func (e ending) cancels() bool { return e == cancelAtEnd || e == cancelNow }

func (p *plan) drawTenant(d dice, key string) *tenant {
	t := &tenant{key: key, ledger: map[*meter][]*row{}, carried: map[string][]*row{}}
	if d.oneIn(4) {
		if at, found := p.healthyRun(d, func(time.Time) bool { return true }); found {
			t.moved = at.Add(spread + 5*time.Second)
		}
	}
	meters := slices.Clone(p.meters)
	d.Shuffle(len(meters), func(i, j int) { meters[i], meters[j] = meters[j], meters[i] })
	groups := [][]*meter{meters}
	if d.oneIn(4) && (p.provider == Stripe || p.edges == noEdges) { // the bounds of contracts share their seconds
		groups = [][]*meter{meters[:2], meters[2:]}
	}
	seconds := d.Perm(int(spread / time.Second)) // a tenant has one edge for each second
	for i, group := range groups {
		s := p.drawSubscription(d, group, time.Duration(pick(d, i, seconds[i]/2*2+i))*time.Second)
		t.subscriptions = append(t.subscriptions, s)
		for _, m := range group {
			t.ledger[m] = p.drawLedger(d, t, s, m)
		}
	}
	return t
}

// drawSubscription draws a subscription whose every bound is offset after a moment.
func (p *plan) drawSubscription(d dice, meters []*meter, offset time.Duration) *subscription {
	s := &subscription{meters: meters, flexible: d.oneIn(2), flushes: p.edges == noEdges && !d.oneIn(4), intervals: pick(d, 1, 1, 1, 1, 2)}
	if p.provider == Metronome { // it has no trials, and a new rate doesn't divide a line
		s.intervals, offset = 1, 0
	}
	at := func(k int) time.Time { return p.after(p.moments[k%2], k/2).Add(offset) }
	for k := pick(d, 0, 0, 0, 1); k < len(p.moments); {
		end := k + 2*s.intervals
		next := period{start: at(k), ending: renewal, trial: s.periods == nil && d.oneIn(4) && p.provider == Stripe}
		if next.trial {
			end = k + 1 + d.IntN(2)
		}
		next.planned = at(end)
		if within := k + 1 + d.IntN(max(end-k-1, 1)); !next.trial && within < len(p.moments) {
			switch d.IntN(12) {
			case 0, 1:
				next.ending, end = anchorReset, within
			case 2:
				next.ending, end = cancelNow, within
			case 3:
				next.ending = cancelAtEnd
			case 4, 5, 6:
				if p.provider == Stripe {
					next.repriced, next.repricedAt = pick(d, meters...), at(within)
				} else if later := end + 1 + d.IntN(2); later < len(p.moments) {
					next.regenerated = at(later).Add(-26 * time.Hour) // a relay asks daily
				}
			}
		}
		next.end, k = at(end), end
		if s.periods = append(s.periods, next); next.ending.cancels() {
			break
		}
	}
	return s
}

// part returns the bounds of the price at which a meter's usage of a time is billed, and since when a maximum counts.
// They are zero after the subscription's end.
func (t *tenant) part(m *meter, at time.Time) (begins, start, end time.Time) {
	s := t.subscriptions[slices.IndexFunc(t.subscriptions, func(s *subscription) bool { return slices.Contains(s.meters, m) })]
	i := slices.IndexFunc(s.periods, func(p period) bool { return at.Before(p.end) })
	if i < 0 {
		return begins, start, end
	}
	p := s.periods[i]
	switch {
	case p.repriced != m:
		return p.start, p.start, p.end
	case at.Before(p.repricedAt):
		return p.start, p.start, p.repricedAt
	case s.flexible:
		return p.start, p.repricedAt, p.end
	}
	return p.repricedAt, p.repricedAt, p.end
}
