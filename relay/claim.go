package relay

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay/internal/timeout"
	"github.com/weir-relay/weir/relay/schedule"
)

// This file claims a lane's due items: those that wakes name, or those that a sweep finds.

// claimed is the result of a claim.
type claimed struct {
	lease
	items  []machine.Item
	commit map[int64]time.Time // when woken items committed, by the server's clock
	more   bool                // there may be more to do at once

	woken, swept int // how many of the items wakes and sweeps have found
}

// sortSpan limits the time for sorting due items by their keys before the next claim.
const sortSpan = 10 * time.Millisecond

// sortPage is the number of items in one page of a sweep that only sorts them by their keys. It is small, since items
// that have just committed wait for the page. While nothing may be claimed, a page has schedule.MaxClaim items.
const sortPage = 100

// unwokenLongest is how long the next item in a line waits at most if the relay that has settled the one before was
// killed before it could wake it.
const unwokenLongest = 10 * time.Second

// claim claims up to n items, either by wakes or by a page of a sweep. If there is work for both, they alternate.
func (l *lane) claim(ctx context.Context, store *machine.Store, n int) (claimed, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	if woken, _, _ := l.queue.Depth(); woken > 0 || l.queue.Waits() || l.queue.SweepCursor() > 0 { // it isn't just a poll
		ctx = connect.Patient(ctx, false)
	}
	now := time.Now()
	sweep := l.queue.SweepDue(now)
	if l.queue.Waits() || l.flow.Troubled(now) || l.sifting(now) || l.key != nil && (sweep || l.waiting.busy() || l.queue.Crowded(n, now)) {
		return l.claimInTurn(ctx, store, n, sweep)
	}
	if !sweep || !l.wakesWentLast {
		if wakes := l.queue.Take(n, now); len(wakes) > 0 {
			l.wakesWentLast = true
			return l.claimWoken(ctx, store, wakes)
		}
	}
	l.wakesWentLast = false
	if !sweep {
		return claimed{}, nil
	}
	c := claimed{lease: l.leased(), more: true}
	err := l.sweepPage(ctx, n, func(after int64) (found int, last int64, err error) {
		err = l.promptly(ctx, store, false, func(ctx context.Context, s *machine.Store) (err error) {
			c.items, err = s.Sweep(ctx, l.runClaimer(), after, n)
			return err
		})
		if err != nil && l.rowsFault(ctx, store) {
			l.sweepFailed = time.Now()
		}
		if found = firsts(c.items); found > 0 {
			last = c.items[found-1].ID
		}
		c.swept = len(c.items)
		return found, last, err
	})
	if l.sweepFailed.After(now) && ctx.Err() == nil { // the next sweep names its items
		l.flow.ClaimFailed()
		return c, nil
	}
	return c, err
}

// claimInTurn claims up to n items if more are due than can be sent at once, or if calls fail: each key has its turn.
// Items that have to wait aren't claimed.
func (l *lane) claimInTurn(ctx context.Context, store *machine.Store, n int, sweep bool) (claimed, error) {
	more, err := l.sortDue(ctx, store, sweep, max(n, sortPage))
	if err != nil {
		return claimed{}, err
	}
	usual, allowed := l.flow.Usual(), l.flow.Allowance(time.Now())
	wakes := l.queue.Choose(n, func(key string) int {
		if room := l.waiting.room(key, usual); room > 0 {
			return min(room, allowed(key))
		}
		return 0
	})
	if len(wakes) == 0 {
		return claimed{more: more}, nil
	}
	return l.claimWoken(ctx, store, wakes)
}

// claimProbe claims the one item that may be sent while the breaker is open.
func (l *lane) claimProbe(ctx context.Context, store *machine.Store) (claimed, error) {
	more, err := l.lookAhead(ctx, store)
	if err != nil {
		return claimed{}, err
	}
	wakes := l.queue.ChooseProbe(l.waiting.spare)
	if len(wakes) == 0 {
		return claimed{more: more}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	return l.claimWoken(ctx, store, wakes)
}

// lookAhead sorts due items while few or none may be claimed, so that the next claim can choose among all of them.
func (l *lane) lookAhead(ctx context.Context, store *machine.Store) (more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	return l.sortDue(ctx, store, l.queue.SweepDue(time.Now()), schedule.MaxClaim)
}

// sortDue lets woken items, and a page of the sweep, wait for the turns of their keys. The log doesn't have the keys, so
// sortDue looks them up. more reports whether there may be more to sort.
func (l *lane) sortDue(ctx context.Context, store *machine.Store, sweep bool, page int) (more bool, err error) {
	began, sorted := time.Now(), false
	for time.Since(began) < sortSpan {
		wakes := l.queue.Take(schedule.MaxClaim, time.Now())
		if len(wakes) == 0 {
			break
		}
		sorted = true
		if err := l.sort(ctx, store, wakes); err != nil {
			l.wakesWentLast = true
			return false, err
		}
	}
	l.wakesWentLast = !sweep || sorted && !l.wakesWentLast // with work for both, they alternate
	if l.wakesWentLast {
		return sweep || sorted, nil
	}
	return true, l.sweepPage(ctx, page, func(after int64) (found int, last int64, err error) {
		err = store.DueAfter(ctx, l.claimer(), after, page, func(it *machine.Item) {
			if !l.queue.HasTurn(it.ID) && !l.sifted(it.ID) { // each poll finds a backlog again, and reading a key is dear
				l.await(it, schedule.Wake{ID: it.ID, Swept: true})
			}
			found, last = found+1, it.ID
		})
		return found, last, err
	})
}

// sort looks up the keys of woken items, and lets the items wait for the turns of their keys.
func (l *lane) sort(ctx context.Context, store *machine.Store, wakes []schedule.Wake) error {
	missing := make(map[int64]schedule.Wake, len(wakes))
	for _, w := range wakes {
		if !l.sifted(w.ID) {
			missing[w.ID] = w
		}
	}
	err := l.due(ctx, store, missing, l.await)
	if err != nil {
		return err
	}
	return l.lookUp(ctx, missing, false)
}

// await lets a due item wait for the turn of its key.
func (l *lane) await(it *machine.Item, w schedule.Wake) {
	w.Enqueued = it.InsertedAt
	l.queue.Turn(turnOf(l.keyOf(it), it), w)
}

// due removes the items that a claim should get from wakes, and calls show for each.
func (l *lane) due(ctx context.Context, store *machine.Store, wakes map[int64]schedule.Wake, show func(*machine.Item, schedule.Wake)) error {
	if len(wakes) == 0 {
		return nil
	}
	return store.Due(ctx, l.claimer(), slices.Collect(maps.Keys(wakes)), func(it *machine.Item) {
		show(it, wakes[it.ID])
		delete(wakes, it.ID)
	})
}

// claimWoken claims those of the woken items that are due. A wake decides nothing.
func (l *lane) claimWoken(ctx context.Context, store *machine.Store, wakes []schedule.Wake) (claimed, error) {
	wakes = slices.DeleteFunc(wakes, func(w schedule.Wake) bool { return l.sifted(w.ID) })
	c, missing, err := l.take(wakes, func(ids []int64) (items []machine.Item, err error) {
		err = l.promptly(ctx, store, l.unclaimed.Wary(time.Now()), func(ctx context.Context, s *machine.Store) (err error) {
			items, err = s.Claim(ctx, l.runClaimer(), ids)
			return err
		})
		return items, err
	})
	switch {
	case err == nil:
		if !l.ordered() { // there most of them wait for another item
			l.observers.emit(wakesMissed(l.queue.Again(missing, time.Now())))
		}
		return c, l.lookUp(ctx, missing, true)
	case l.rowsFault(ctx, store):
		l.home.Suspect() // the connection may have been lost
		l.unclaimed.Add(slices.Collect(maps.Values(missing)), time.Now())
		return c, nil
	}
	return claimed{}, err
}

// take calls claim with the ids of wakes, and returns its items and the wakes that it has missed.
func (l *lane) take(wakes []schedule.Wake, claim func(ids []int64) ([]machine.Item, error)) (claimed, map[int64]schedule.Wake, error) {
	c := claimed{lease: l.leased(), more: true, commit: make(map[int64]time.Time, len(wakes))}
	missing := make(map[int64]schedule.Wake, len(wakes))
	ids := make([]int64, len(wakes))
	for i, w := range wakes {
		ids[i], missing[w.ID], c.commit[w.ID] = w.ID, w, w.Commit
	}
	items, err := claim(ids)
	if err != nil {
		return c, missing, err
	}
	c.items = items
	for i := range c.items {
		if missing[c.items[i].ID].Swept {
			c.swept++
		}
		delete(missing, c.items[i].ID)
		delete(l.skipped, c.items[i].ID)
	}
	c.woken = len(c.items) - c.swept
	return c, missing, nil
}

// lookUp reads the status of items that are missing from a result, and puts them back into the queue if they are still
// open. skipped reports that the result was an ordinary claim's.
func (l *lane) lookUp(ctx context.Context, missing map[int64]schedule.Wake, skipped bool) error {
	if len(missing) == 0 {
		return nil
	}
	l.queue.LookupBegan()
	defer l.queue.LookedUp()
	found, err := l.store.Lookup(ctx, l.claimer(), slices.Collect(maps.Keys(missing)))
	if err != nil {
		return err
	}
	l.sweepAgain(len(found))
	if skipped {
		found = l.siftSkipped(missing, found, time.Now())
	}
	hidden, due := l.queue.Missed(missing, found, time.Now())
	if due > 0 {
		l.home.Suspect()
	}
	l.observers.emit(wakesMissed(hidden + due))
	return nil
}

// sweepPage reads one page of a sweep. page handles up to n due items with ids above after.
func (l *lane) sweepPage(ctx context.Context, n int, page func(after int64) (found int, last int64, err error)) error {
	if l.queue.SweepCursor() == 0 {
		asked := time.Now()
		var xmin, next uint64
		if !l.polls.Load() { // or the next poll finds what a transaction still hides, and this one needn't write
			var err error
			if xmin, next, err = l.store.SnapshotBounds(ctx); err != nil {
				return err
			}
		}
		l.queue.SweepBegan(xmin, next, asked)
	}
	found, last, err := page(l.queue.SweepCursor())
	if err != nil {
		l.queue.SweepFailed()
		l.paging.Store(false)
		return err
	}
	l.sweepAgain(found)
	if found < n {
		last = 0
	}
	if was := l.paging.Swap(last > 0); !was && last > 0 && !l.streaming.Load() {
		l.news.notify()
	}
	complete, lasted := l.queue.Swept(last, time.Now())
	if !complete {
		return nil
	}
	l.observers.emit(sweepEnded{})
	l.queue.LookupBegan()
	defer l.queue.LookedUp()
	since := always
	if l.key != nil || l.queue.Waits() { // items that wait for the turn of their key were due before
		since = lasted + time.Second
	}
	next, err := l.store.NextDue(ctx, l.claimer(), since, schedule.QueueBound)
	if err == nil {
		l.queue.SweepEnded(next, time.Now())
	}
	l.sweepAgain(len(next))
	return err
}

// sweepAgain makes an ordered lane sweep again after unwokenLongest, since others may wait behind the n items that were
// found.
func (l *lane) sweepAgain(n int) {
	if l.ordered() && n > 0 {
		l.queue.SweepAt(time.Now().Add(unwokenLongest))
	}
}

// always is longer than any item waits.
const always = 100 * 365 * 24 * time.Hour

// claimer describes this relay to the store.
func (l *lane) claimer() machine.Claimer {
	c := machine.Claimer{Exporter: l.name, Owner: l.owner, Order: l.order, Bytes: l.flow.PayloadsLeft()}
	if !l.streaming.Load() {
		c.From = l.floor.Load()
	}
	if l.peers != nil {
		c.Scope, c.Others = l.peers.Scopes(l.name)
	}
	return c
}

// runClaimer is claimer for a claim that may take runs.
func (l *lane) runClaimer() machine.Claimer {
	c := l.claimer()
	c.Runs = l.runsAllowed(time.Now())
	return c
}

// leased returns a lease that begins now.
func (l *lane) leased() lease { return lease{until: time.Now().Add(l.store.Policy().Lease)} }

// claimedAt returns when a lease began.
func (l *lane) claimedAt(on lease) time.Time { return on.until.Add(-l.store.Policy().Lease) }
