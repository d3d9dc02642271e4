package invoicing

import (
	"cmp"
	"slices"
	"sort"
	"time"
)

// thresholdInterval is how often thresholds are checked.
const thresholdInterval = 15 * time.Minute

// step is something that the books do by themselves. It may be out of date by its time, which do has to check.
type step struct {
	at    time.Time
	kind  int
	order int // among those of one time and kind
	do    func()
}

// The kinds of steps, in their order within a second.
const (
	drafting = iota
	finalizing
	changing
)

func (b *Books) schedule(s *step) {
	i := sort.Search(len(b.steps), func(i int) bool {
		other := b.steps[i]
		return cmp.Or(other.at.Compare(s.at), cmp.Compare(other.kind, s.kind), cmp.Compare(other.order, s.order)) > 0
	})
	b.steps = slices.Insert(b.steps, i, s)
}

// At does what has become due until now, and then calls do, unless it is nil. It is safe for concurrent use.
func (b *Books) At(now time.Time, do func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.steps) > 0 && !b.steps[0].at.After(now) {
		first := b.steps[0]
		b.steps = b.steps[1:]
		b.now = first.at
		b.exact = first.at
		first.do()
	}
	b.now = now.UTC().Truncate(time.Second)
	b.exact = now
	if do != nil {
		do()
	}
}

// watch schedules a subscription's next step in place of the previous one.
func (b *Books) watch(s *Subscription) {
	s.version++
	version := s.version
	if at, do := b.next(s); do != nil {
		b.schedule(&step{at: at, kind: changing, order: s.order, do: func() {
			if s.version == version {
				do()
			}
			if s.version == version {
				b.watch(s)
			}
		}})
	}
}

// next returns the first thing that happens to a subscription by itself, or nil.
func (b *Books) next(s *Subscription) (first time.Time, do func()) {
	offer := func(at time.Time, then func()) {
		if !at.IsZero() && (do == nil || at.Before(first)) {
			first = at
			do = then
		}
	}
	switch {
	case !s.Ended.IsZero():
		return first, nil
	case s.Status == Incomplete:
		return s.Created.Add(firstPaymentWithin), func() { b.expire(s) }
	case s.Status == PastDue:
		offer(s.declined.Add(retriesFor), func() { b.setStatus(s, Unpaid) })
	}
	offer(s.Pause.Resumes, func() {
		s.Pause = Pause{}
		b.tellSubscription("updated", s)
	})
	if s.Status == Paused {
		offer(s.CancelAt, func() { b.end(s) })
	} else {
		offer(s.End, func() { b.renew(s) })
	}
	if s.running() && slices.ContainsFunc(s.Items, func(it Item) bool { return it.Threshold > 0 }) {
		offer(s.checked.Add(thresholdInterval), func() { b.checkThresholds(s) })
	}
	return first, do
}

// Closes returns when the current periods are all over, and their invoices past the grace. That is now if none runs.
func (b *Books) Closes() time.Time {
	last := b.now
	for _, s := range b.Subscriptions {
		if at := s.End.Add(b.DraftDelay + max(b.Grace, 0)); (s.running() || s.Status == Trialing) && at.After(last) {
			last = at
		}
	}
	return last
}
