package periods

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

const (
	// overlap is how late the provider may list a change. What it lists later is found by the next listing.
	overlap = 15 * time.Minute
	// remembered is how long changes can be relied on to stay listed.
	remembered = 25 * 24 * time.Hour
	// forgotten is when no change is listed any more.
	forgotten = 31 * 24 * time.Hour
)

// errSpent ends a round that has no requests left.
var errSpent = errors.New("weir has used up its allowance of read requests at the provider: raise reconcile.read_allowance")

// round is one turn of reading.
type round struct {
	*Learner
	began  time.Time
	now    time.Time // the same, cut off at the second
	state  *State
	left   int  // requests
	size   int  // the tenants with a customer in the first database
	denied bool // the key may not read subscriptions
	again  bool // the next round is needed soon

	tellsDeleted bool // Learner.OnDeleted is due

	meters  map[string]string         // the provider's, by event name; nil if they couldn't be read
	changes map[string][]Subscription // that it has read, by subscription
}

// spend takes a request from the allowance before it is made, so that it counts if the relay dies.
func (r *round) spend(ctx context.Context) error {
	if r.left <= 0 {
		return errSpent
	}
	r.left--
	return r.Allowance.Spend(ctx, 1)
}

// read brings weir.periods up to date. Changes come first, since only they say when a price has changed.
func (r *round) read(ctx context.Context) error {
	s := r.state
	previous := ledger.Later(s.Followed, s.Listed)
	if s.Followed.IsZero() || r.now.Sub(previous) > remembered {
		s.Listed, s.Missed = time.Time{}, cmp.Or(s.Missed, s.Followed)
	}
	var unread error
	if s.Blind == "" || r.listingDue() {
		unread = r.follow(ctx)
		if s.Blind = ""; errors.Is(unread, ErrDenied) {
			s.Blind = unread.Error()
			s.Followed = ledger.Later(cmp.Or(s.Followed, r.now), r.now.Add(-forgotten)) // the key may get the permission
			unread = nil
		}
	}
	due := r.listingDue()
	if unread != nil { // Only listings tell of new periods now. A short failure waits, since changes are more exact.
		due = due || r.now.Sub(s.Followed) >= time.Hour &&
			r.now.Sub(s.Listed) >= max(time.Hour, time.Duration(s.Pages)*r.Interval)
	}
	if due {
		unread = cmp.Or(unread, r.list(ctx))
	}
	if unread != nil {
		return unread
	}
	return r.findUnlisted(ctx, previous)
}

// listingDue paces listings, so that they take about as many requests as following changes would, or a thirtieth of that
// beside it.
func (r *round) listingDue() bool {
	every := time.Duration(r.state.Pages) * r.Interval
	if r.state.Blind == "" {
		every = min(max(30*every, 24*time.Hour), remembered)
	} else {
		every += r.Interval // the request that finds out whether changes may be read again
	}
	return r.now.Sub(r.state.Listed) >= every
}

// follow applies the changes since the last round.
func (r *round) follow(ctx context.Context) error {
	since := cmp.Or(r.state.Followed, r.now).Add(-overlap)
	states := map[string][]Subscription{}
	deleted := map[string]time.Time{}
	for page, more := "", true; more; more = page != "" {
		if err := r.spend(ctx); err != nil {
			return err
		}
		found, next, err := r.Provider.Changes(ctx, since, page)
		if err != nil {
			return err
		}
		for _, s := range found {
			if s.CustomerDeleted {
				deleted[s.Customer] = s.At
				continue
			}
			states[s.ID] = append(states[s.ID], s)
		}
		page = next
	}
	for _, all := range states {
		slices.Reverse(all) // within a second, the provider's order is the best guess
	}
	r.changes = states
	var doubtful []string
	listedSince := r.state.Listed.After(r.state.Followed)
	err := r.update(ctx, slices.Sorted(maps.Keys(states)), func(id string, h *history) bool {
		var changed, doubt bool
		if listedSince {
			changed, doubt = h.replay(states[id], r.state.Followed)
		} else {
			changed, doubt = h.follow(states[id])
		}
		if doubt {
			doubtful = append(doubtful, id)
		}
		return changed
	})
	if err == nil {
		err = r.get(ctx, doubtful)
	}
	if err == nil {
		err = r.noteDeleted(ctx, deleted)
	}
	if err == nil {
		r.state.Followed = r.now
	}
	return err
}

// list applies the present state of all subscriptions, and asks about those that are no longer listed.
func (r *round) list(ctx context.Context) error {
	running, err := fetch.Values[string](ctx, r.DB, "read billing periods",
		`SELECT DISTINCT subscription FROM weir.periods WHERE exporter = $1 AND ends > $2`,
		r.Lane, cmp.Or(r.state.Missed, r.now))
	if err != nil {
		return err
	}
	listed, pages := map[string]bool{}, 0
	for page, more := "", true; more; more = page != "" {
		if err := r.spend(ctx); err != nil {
			return err
		}
		found, next, err := r.Provider.List(ctx, page)
		if err == nil {
			err = r.confirm(ctx, found...)
		}
		if err != nil {
			return err
		}
		for _, s := range found {
			listed[s.ID] = true
		}
		page, pages = next, pages+1
	}
	if err := r.get(ctx, slices.DeleteFunc(running, func(id string) bool { return listed[id] })); err != nil {
		return err
	}
	r.state.Listed, r.state.Pages, r.state.Missed = r.now, pages, time.Time{}
	return nil
}

// get applies the present state of each of the subscriptions.
func (r *round) get(ctx context.Context, ids []string) error {
	for _, id := range ids {
		if err := r.spend(ctx); err != nil {
			return err
		}
		s, err := r.Provider.Get(ctx, id)
		if err == nil {
			err = r.confirm(ctx, s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *round) confirm(ctx context.Context, read ...Subscription) error {
	states := map[string]Subscription{}
	for _, s := range read {
		states[s.ID] = s
	}
	return r.update(ctx, slices.Sorted(maps.Keys(states)), func(id string, h *history) bool { return h.confirm(states[id], r.changes[id], r.now) })
}
