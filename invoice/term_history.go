package invoice

import (
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

// knowsTerms is knows for the changes of terms.
func (h *priceHistory) knowsTerms(subscription string, t time.Time) bool {
	return h.knows(subscription, t) && !h.TermsFrom.IsZero() && !t.Before(h.TermsFrom)
}

// termAt returns the first of a meter's terms that has ended after a time, if any.
func (h *priceHistory) termAt(subscription, meterID string, t time.Time) (settle.Term, bool) {
	for _, c := range h.Terms[subscription] {
		for _, term := range c.Ended {
			if term.Meter == meterID && term.End.After(t) {
				return term, true
			}
		}
	}
	return settle.Term{}, false
}

// pricedSince returns a time since which an open line surely has its price. earlier is that of an earlier line.
func (h *priceHistory) pricedSince(open settle.Term, earlier string) time.Time {
	since := open.Start
	for _, c := range h.Terms[open.Subscription] {
		for _, term := range c.Ended {
			if term.Meter == open.Meter {
				since = ledger.Later(since, term.End)
				earlier = term.Next
			}
		}
	}
	if earlier != open.Price { // no event has told of it
		return open.End
	}
	return since
}

// paused reports whether events show a pause that was going on at a time, and is over.
func (h *priceHistory) paused(s *Subscription, t time.Time) bool {
	paused := false
	for _, c := range h.Terms[s.ID] {
		switch {
		case c.Paused == nil:
		case c.At.Truncate(time.Minute).After(t):
			return !*c.Paused && (paused || h.knowsTerms(s.ID, t))
		default:
			paused = *c.Paused
		}
	}
	return paused && !s.Ended.IsZero()
}
