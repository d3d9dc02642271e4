package invoice

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

// Invoices and subscriptions look the same whether a price was swapped, or removed and added again later. Only the
// provider's events tell, and they expire before a month is invoiced. So rounds keep what they say. weir.periods can't
// serve instead: it exists only for raw usage, and estimates the time of a change whose event it lacks.

const (
	eventsStay  = 30*24*time.Hour - time.Hour // at least so long, an event is listed
	eventLag    = time.Hour                   // how late it may appear
	changesStay = 400 * 24 * time.Hour        // more than a yearly period
)

// updateFeed is a Feed that lists the updates of subscriptions.
type updateFeed interface {
	// Updates calls note for a page of the updates since a time, and returns the next page, or "".
	Updates(ctx context.Context, since time.Time, page string, b *Budget, note func(settle.Update)) (string, error)
	// Pending reports whether an invoice item that may bill a term's usage still waits for an invoice.
	Pending(ctx context.Context, customer string, t settle.Term, b *Budget) (bool, error)
}

// priceChange says that a subscription got a price for a meter, or lost its last one. A swap is none.
type priceChange struct {
	Event   string    `json:"event"`
	At      time.Time `json:"at"`
	MeterID string    `json:"meter"`
	Priced  bool      `json:"priced,omitempty"`
}

// priceHistory is what an updateFeed has told.
type priceHistory struct {
	Changes map[string][]priceChange `json:"changes,omitempty"` // by subscription, oldest first
	Known   Span                     `json:"known"`             // no change of this time is missing
	Since   time.Time                `json:"since"`             // where the next listing begins
	Newest  time.Time                `json:"newest"`            // of all updates
	Began   time.Time                `json:"began"`             // when the latest listing did
	Page    string                   `json:"page,omitempty"`    // where it continues, unless it is finished

	// An older relay drops these, so they have a start of their own within Known.
	TermsFrom time.Time               `json:"terms_from,omitzero"`
	Terms     map[string][]termChange `json:"terms,omitempty"` // by subscription, oldest first
}

// follow reads the new updates, if the provider lists them and the key may read them.
func (h *priceHistory) follow(ctx context.Context, p Provider, now time.Time, b *Budget) error {
	feed, lists := p.(updateFeed)
	if !lists {
		return nil
	}
	h.forget(now)
	begins := h.TermsFrom.IsZero()
	if begins {
		h.Since = now.Add(-eventsStay)
		h.Page = ""
	}
	if h.Page == "" {
		h.Began = now
	}
	for more := true; more; more = h.Page != "" {
		next, err := feed.Updates(ctx, ledger.Later(h.Since, h.Known.Start), h.Page, b, h.note)
		if errors.Is(err, ErrPermission) {
			return nil
		} else if err != nil {
			return err
		}
		h.Page = next
		if begins {
			h.TermsFrom = h.Since
		}
	}
	h.Known.End = ledger.Later(h.Began, h.Newest).Add(-lag)
	// Both clocks must agree that no earlier update can appear.
	h.Since = ledger.Earlier(h.Began.Add(-eventLag), h.Newest)
	return nil
}

// forget removes old changes, and gives up the time whose events may have expired unread.
func (h *priceHistory) forget(now time.Time) {
	if listed := now.Add(-eventsStay); h.Known.End.Before(listed) {
		h.Known.Start = listed
	}
	oldest := now.Add(-changesStay)
	h.Known.Start = ledger.Later(h.Known.Start, oldest)
	for id, changes := range h.Changes {
		h.Changes[id] = slices.DeleteFunc(changes, func(c priceChange) bool { return c.At.Before(oldest) })
		if len(h.Changes[id]) == 0 {
			delete(h.Changes, id)
		}
	}
	for id, changes := range h.Terms {
		h.Terms[id] = slices.DeleteFunc(changes, func(c termChange) bool { return c.At.Before(oldest) })
		if len(h.Terms[id]) == 0 {
			delete(h.Terms, id)
		}
	}
}

func (h *priceHistory) note(u settle.Update) {
	h.Newest = ledger.Later(h.Newest, u.At)
	h.noteTerms(u)
	changes := h.Changes[u.Subscription]
	if len(u.Priced) == 0 || slices.ContainsFunc(changes, func(c priceChange) bool { return c.Event == u.Event }) {
		return
	}
	for id, has := range u.Priced {
		changes = append(changes, priceChange{Event: u.Event, At: u.At, MeterID: id, Priced: has})
	}
	slices.SortFunc(changes, func(a, b priceChange) int { return a.At.Compare(b.At) })
	if h.Changes == nil {
		h.Changes = map[string][]priceChange{}
	}
	h.Changes[u.Subscription] = changes
}

// of returns the changes of a subscription's meter. Opposite ones in the same second have no order, and cancel out.
func (h *priceHistory) of(subscription, meterID string) (changes []priceChange) {
	for _, c := range h.Changes[subscription] {
		switch last := len(changes) - 1; {
		case c.MeterID != meterID:
		case last >= 0 && changes[last].At.Equal(c.At) && changes[last].Priced != c.Priced:
			changes = changes[:last]
		default:
			changes = append(changes, c)
		}
	}
	return changes
}

// priceState is what the history says about a subscription's price for a meter at some time.
type priceState struct {
	known  bool      // the other fields are certain
	priced bool      // it had one
	once   bool      // a change shows that it had one then or earlier
	since  time.Time // the change before; zero for none
	until  time.Time // the next change; zero for none
}

func (h *priceHistory) at(s *Subscription, meterID string, t time.Time) priceState {
	state := priceState{known: h.knows(s.ID, t), priced: s.prices(meterID)}
	var before priceChange
	for _, c := range h.of(s.ID, meterID) {
		if c.At.After(t) {
			state.priced = !c.Priced
			state.once = state.once || state.priced
			state.until = c.At
			break
		}
		before = c
		state.since = c.At
		state.once = true
	}
	if h.Known.has(before.At) && before.Priced != state.priced { // an event isn't listed yet
		state.known = false
	}
	return state
}

// knows reports whether the history has all changes of a subscription around a time.
func (h *priceHistory) knows(subscription string, t time.Time) bool {
	return h.Known.has(t) && h.Page == "" && h.of(subscription, "") == nil
}

// termChange is an event that has ended prices, or has paused or resumed a subscription.
type termChange struct {
	Event  string        `json:"event"`
	At     time.Time     `json:"at"`
	Ended  []settle.Term `json:"ended,omitempty"`
	Paused *bool         `json:"paused,omitempty"`
}

func (h *priceHistory) noteTerms(u settle.Update) {
	changes := h.Terms[u.Subscription]
	known := slices.ContainsFunc(changes, func(c termChange) bool { return c.Event == u.Event })
	if known || u.Ended == nil && u.Paused == nil {
		return
	}
	if h.Terms == nil {
		h.Terms = map[string][]termChange{}
	}
	// Events are listed newest first, also within a second.
	i, _ := slices.BinarySearchFunc(changes, u.At, func(c termChange, at time.Time) int { return c.At.Compare(at) })
	change := termChange{Event: u.Event, At: u.At, Ended: u.Ended, Paused: u.Paused}
	h.Terms[u.Subscription] = slices.Insert(changes, i, change)
}
