package periods

import (
	"cmp"
	"slices"
	"time"
)

// span is a row of weir.periods: the time in which an item has one period and one price.
type span struct {
	Item     string    `json:"item"`
	Begins   time.Time `json:"begins"`
	Ends     time.Time `json:"ends"`
	Customer string    `json:"customer"`
	Meter    string    `json:"meter"`
	Price    string    `json:"price"`
	Added    time.Time `json:"added"`
	Repriced bool      `json:"repriced"`
	Flexible bool      `json:"flexible"`
}

// history is what is known of one subscription.
type history struct {
	spans  []span // ordered by their beginning
	seenAt time.Time
}

// after returns the spans as they are once the subscription has a state. An item doesn't say when its price changed or
// when it was removed, so the time of the first state that shows it stands for that.
func (h history) after(s Subscription) []span {
	spans := slices.Clone(h.spans)
	for i := range spans {
		old := &spans[i]
		if !slices.ContainsFunc(s.Items, func(it Item) bool { return it.ID == old.Item }) {
			old.Ends = earlier(old.Ends, s.At)
		}
	}
	for _, it := range s.Items {
		next := span{Item: it.ID, Begins: it.Begins, Ends: it.Ends, Customer: s.Customer, Meter: it.Meter, Price: it.Price, Added: it.Added}
		if s.Flexible != nil {
			next.Flexible = *s.Flexible
		} else if len(h.spans) > 0 {
			next.Flexible = h.spans[len(h.spans)-1].Flexible
		}
		var last *span
		for i := range spans {
			if spans[i].Item == it.ID {
				last = &spans[i]
			}
		}
		switch {
		case last == nil:
		case it.Begins.After(last.Begins):
			last.Ends = earlier(last.Ends, it.Begins)
		case it.Price == last.Price:
			last.Ends = it.Ends
			continue
		default:
			last.Ends = earlier(s.At, it.Ends)
			next.Begins, next.Repriced = s.At, it.Meter == last.Meter
			if !last.Begins.Before(s.At) { // the earlier price never held
				next.Begins, next.Repriced = last.Begins, last.Repriced && next.Repriced
			}
		}
		spans = append(spans, next)
	}
	spans = slices.DeleteFunc(spans, func(s span) bool { return !s.Begins.Before(s.Ends) })
	slices.SortFunc(spans, func(a, b span) int { return cmp.Or(a.Begins.Compare(b.Begins), cmp.Compare(a.Item, b.Item)) })
	return spans
}

// follow applies the states of a subscription in their order. It reports whether they leave its present state in doubt.
func (h *history) follow(states []Subscription) (changed, doubt bool) {
	slices.SortStableFunc(states, func(a, b Subscription) int { return a.At.Compare(b.At) })
	for i, s := range states {
		if s.Partial {
			doubt = true
			continue
		}
		spans := h.after(s)
		if slices.Equal(spans, h.spans) {
			continue
		}
		if s.At.Before(h.seenAt) { // it was listed late, or the clocks disagree
			doubt = doubt || i == len(states)-1
			continue
		}
		// States of one second have no order.
		doubt = doubt || s.At.Equal(h.seenAt) || i > 0 && s.At.Equal(states[i-1].At) || s.Flexible == nil && len(h.spans) == 0
		h.spans, h.seenAt, changed = spans, s.At, true
	}
	return changed, doubt
}

// confirm applies a state that was just read. It is the latest, whatever the clocks say, and has held since the last of
// the changes if that agrees with it.
func (h *history) confirm(s Subscription, changes []Subscription, now time.Time) (changed bool) {
	if s.At = now; now.Before(h.seenAt) {
		s.At = h.seenAt
	}
	seenAt := s.At
	if n := len(changes); n > 0 && slices.Equal(changes[n-1].Items, s.Items) {
		s.At = changes[n-1].At
	}
	spans := h.after(s)
	for i := range spans {
		if s.Flexible != nil && spans[i].Ends.After(s.At) {
			spans[i].Flexible = *s.Flexible
		}
	}
	if slices.Equal(spans, h.spans) {
		return false
	}
	h.spans, h.seenAt = spans, seenAt
	return true
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
