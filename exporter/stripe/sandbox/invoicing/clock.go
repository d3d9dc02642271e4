package invoicing

import (
	"slices"
	"time"
)

// thresholdInterval is how often thresholds are checked.
const thresholdInterval = 15 * time.Minute

// At does what has become due until now, and then calls do, unless it is nil. It is safe for concurrent use.
func (b *Books) At(now time.Time, do func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for {
		at, step := b.next()
		if step == nil || at.After(now) {
			break
		}
		b.now, b.exact = at, at
		step()
	}
	b.now, b.exact = now.UTC().Truncate(time.Second), now
	if do != nil {
		do()
	}
}

// next returns the earliest step that is planned, or nil.
func (b *Books) next() (first time.Time, step func()) {
	earlier := func(at time.Time) bool { return !at.IsZero() && (step == nil || at.Before(first)) }
	for i, in := range b.planned {
		if earlier(in.Created) {
			first, step = in.Created, func() { b.planned = slices.Delete(b.planned, i, i+1); b.draft(in) }
		}
	}
	for _, in := range b.Invoices {
		if earlier(in.Finalizes) {
			first, step = in.Finalizes, func() { b.collect(in) }
		}
	}
	for _, s := range b.Subscriptions {
		if s.Status == Canceled {
			continue
		}
		if earlier(s.Pause.Resumes) {
			first, step = s.Pause.Resumes, func() { s.Pause = Pause{}; b.tellSubscription("updated", s) }
		}
		if s.Status == Paused && earlier(s.CancelAt) {
			first, step = s.CancelAt, func() { b.end(s) }
		}
		if s.Status != Paused && earlier(s.End) {
			first, step = s.End, func() { b.renew(s) }
		}
		limited := s.Status == Active && slices.ContainsFunc(s.Items, func(it Item) bool { return it.Threshold > 0 })
		if at := s.checked.Add(thresholdInterval); limited && earlier(at) {
			first, step = at, func() { b.checkThresholds(s) }
		}
	}
	return first, step
}
