package periods

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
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
	Renews   time.Time `json:"renews,omitzero"` // the end of its billing period
	Fate     string    `json:"fate,omitempty"`  // of its usage; "": taken as billed

	AfterTrial bool `json:"after_trial,omitempty"` // its billing period follows one
}

// unasked is the fate of a span that a change has ended, until the provider is asked about it.
const unasked = "unasked"

// invoiced is the fate of a span whose Item is Invoiced.
const invoiced = "invoiced"

// cut ends the span early.
func (s *span) cut(at time.Time, fate string) {
	if at.Before(s.Ends) {
		s.Ends = at
		s.Fate = fate
	}
}

// history is what is known of one subscription.
type history struct {
	spans  []span // ordered by their beginning
	seenAt time.Time
}

// after returns the spans as they are once the subscription has a state. An item doesn't say when its price changed or
// when it was removed, so the time of the first state that shows it stands for that. The spans that end then get fate.
func (h history) after(s Subscription, fate string) []span {
	spans := slices.Clone(h.spans)
	for i := range spans {
		old := &spans[i]
		if !slices.ContainsFunc(s.Items, func(it Item) bool { return it.ID == old.Item }) {
			old.cut(s.At, fate)
		}
	}
	for _, it := range s.Items {
		next := span{Item: it.ID, Begins: it.Begins, Ends: it.Ends, Customer: s.Customer, Meter: it.Meter, Price: it.Price, Added: it.Added}
		next.Renews = it.Ends
		next.AfterTrial = it.AfterTrial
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
			next.succeed(spans, s.At)
		case it.Begins.After(last.Begins):
			moveRenewal(spans, *last, ledger.Earlier(last.Renews, it.Begins))
			last.Ends = ledger.Earlier(last.Ends, it.Begins)
		case it.Price == last.Price:
			moveRenewal(spans, *last, it.Ends)
			last.Ends = it.Ends
			continue
		default:
			moveRenewal(spans, *last, it.Ends)
			last.Ends = it.Ends
			last.cut(s.At, fate)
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

// succeed lets a new item take the place of one that was removed at a time, within the same period.
func (s *span) succeed(spans []span, removed time.Time) {
	for i, old := range spans {
		if old.samePeriod(*s) && old.Ends.Equal(removed) && old.Begins.Before(s.Begins) {
			spans[i].Ends = s.Begins
			s.Repriced = true
		}
	}
}

func (s *span) samePeriod(other span) bool {
	return s.Meter == other.Meter && s.Renews.Equal(other.Renews)
}

// moveRenewal gives the period of a span another end, as a cancellation does.
func moveRenewal(spans []span, of span, to time.Time) {
	for i := range spans {
		if spans[i].samePeriod(of) {
			spans[i].Renews = to
		}
	}
}

// follow applies the states of a subscription in their order. It reports whether they leave its present state in doubt.
func (h *history) follow(states []Subscription) (changed, doubt bool) {
	slices.SortStableFunc(states, func(a, b Subscription) int { return a.At.Compare(b.At) })
	for i, s := range states {
		if s.Partial {
			doubt = true
			continue
		}
		spans := h.after(s, unasked)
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

// replay is follow for states that weren't read since a time, while listings went on. A listing dates a new price at
// its own time, and misses one that is gone again. So the history goes back to before the first unread state.
func (h *history) replay(states []Subscription, unreadSince time.Time) (changed, doubt bool) {
	slices.SortStableFunc(states, func(a, b Subscription) int { return a.At.Compare(b.At) })
	first := slices.IndexFunc(states, func(s Subscription) bool { return !s.At.Before(unreadSince) })
	partial := slices.ContainsFunc(states, func(s Subscription) bool { return s.Partial })
	if first < 0 || partial || len(h.spans) == 0 || !states[first].At.Before(h.seenAt) {
		return h.follow(states)
	}
	past := h.asOf(states[first].At.Add(-time.Minute)) // a state may be dated a little after the span that it begins
	var since []Subscription
	for _, s := range states {
		if s.Flexible == nil && len(past.spans) == 0 {
			s.Flexible = new(h.spans[0].Flexible)
		}
		if !s.At.Before(past.seenAt) {
			since = append(since, s)
		}
	}
	past.follow(since)
	if slices.Equal(past.spans, h.spans) {
		return false, false
	}
	*h = past
	return true, true // the listing may have seen a change whose state isn't listed yet
}

// asOf returns the history without what has happened from a time on.
func (h history) asOf(at time.Time) history {
	past := history{seenAt: at}
	for _, s := range h.spans {
		if !s.Ends.Before(at) {
			s.Ends = s.Renews
			s.Fate = ""
		}
		if s.Begins.Before(at) {
			past.spans = append(past.spans, s)
		}
	}
	return past
}

// confirm applies a state that was just read. It is the latest, whatever the clocks say, and has held since the last of
// the changes if that agrees with it.
func (h *history) confirm(s Subscription, changes []Subscription, now time.Time) (changed bool) {
	if s.At = now; now.Before(h.seenAt) {
		s.At = h.seenAt
	}
	seenAt := s.At
	fate := "" // without the time of a change, nobody knows which usage it has dropped
	if n := len(changes); n > 0 && slices.Equal(changes[n-1].Items, s.Items) {
		s.At = changes[n-1].At
		fate = unasked
	}
	spans := h.after(s, fate)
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
