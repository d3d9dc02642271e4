package relay

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/handover"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// claimer is the first part of a lane. It waits until the lane may send, claims items that are due, and passes them to
// the sender. Package due says which items. This file has the two usual kinds of claim: by the ids in wakes, and by the
// pages of a sweep. The other claimer_*.go files cover round-robin among keys, the overflow, moving rows from an
// application's outbox table, rows that the database refuses, and claims whose replies were lost.
//
// One goroutine runs a claimer, and no other touches its own fields.
type claimer struct {
	*laneShared
	sender  *sender  // gets the claimed items, and knows which keys are in flight
	settler *settler // limits claims while many outcomes wait; is told when items wait for those

	foundRuns   bool // at least half of the latest claim's items followed another in a run
	sieving     claimSieving
	lost        lostClaims
	overflowing overflowing

	handovers       *handover.Mailbox // offers statements that move rows from an outbox table
	noHandoverUntil time.Time

	calls       context.Context // for claims and their calls; valid during run
	cancelCalls context.CancelFunc
}

func newClaimer(shared *laneShared, sender *sender, settler *settler) *claimer {
	handovers := cmp.Or(shared.config.ties().Mailboxes[shared.name], handover.NewMailbox())
	return &claimer{laneShared: shared, sender: sender, settler: settler, handovers: handovers}
}

// claimed is the result of a claim, on its way to the sender.
type claimed struct {
	lease
	items []machine.Item
	more  bool // there may be more to do at once
	ahead int  // how many of the items have to wait for a slot: see sender_ahead.go

	woken int // how many of the items were found by wakes
	swept int // how many were found by sweeps
}

// run claims and sends items until ctx ends. Claims and calls use the context sending, which ends later, so that they
// can finish during a shutdown.
func (c *claimer) run(ctx, sending context.Context) {
	failures := 0
	c.calls = nil
	for {
		store := c.awaitPermission(ctx)
		if store == nil {
			return
		}
		if c.calls == nil || c.calls.Err() != nil {
			c.calls, c.cancelCalls = context.WithCancel(sending)
		}
		var err error
		c.flow.Advance(time.Now())
		if room := c.roomOnBothRoutes(time.Now()); room.isEmpty(c.due.Sorted()) {
			err = c.awaitRoom(ctx, c.calls, store, room.Permit)
		} else {
			var step claimStep
			step, err = c.claimAndSend(c.calls, store, room)
			if err == nil {
				failures = 0
				c.afterClaim(ctx, step)
			}
		}
		if err != nil && ctx.Err() == nil {
			failures++
			c.afterFailure(ctx, failures, err)
		}
	}
}

// awaitPermission waits until nothing in the relay or its database forbids claims, and returns the store with which to
// claim. It returns nil if ctx ends first. Pauses that the destination causes are handled by the method room instead.
func (c *claimer) awaitPermission(ctx context.Context) *machine.Store {
	for ctx.Err() == nil {
		if c.pause.active() {
			c.awaitResume(ctx)
			continue
		}
		store := c.withHorizon(c.home.Wait(ctx))
		if store == nil {
			return nil
		}
		// Waiting for another relay that sends this lane doesn't count as being stuck.
		if c.peers != nil && !c.peers.Await(ctx, c.name, c.standAside) {
			return nil
		}
		if c.election.StandsBy() {
			c.standBy(ctx)
			continue
		}
		if !c.trouble.fails("", StepCommit) {
			return store
		}
		// Commits hang. A claim would use up an attempt of its items, but never return them.
		wait(ctx, time.Second)
	}
	return nil
}

// room returns how many items may be claimed at now: none while too many outcomes wait to be saved, and otherwise what
// the concurrency limit, the rate limit and the circuit breaker allow.
func (c *claimer) room(now time.Time) schedule.Permit {
	if c.settler.full() || c.settler.tooManyRefused() {
		return schedule.Permit{}
	}
	return c.flow.Room(now)
}

// claimRoom says how many items a claim may take, on the lane's usual route and on its overflow.
type claimRoom struct {
	schedule.Permit      // for the usual route
	overflows       bool // the overflow is open, so the claim chooses each item's route
	spare           int  // if so, the most items that it may take on both routes together
}

func (c *claimer) roomOnBothRoutes(now time.Time) claimRoom {
	room := claimRoom{Permit: c.room(now)}
	if c.sender.overflow != nil {
		room.spare, room.overflows = c.overflowRoom(room.Permit, now)
	}
	return room
}

// isEmpty reports whether nothing may be claimed. While the overflow is open but full, only items that are queued for
// round-robin may be claimed; keysQueued says whether there are any.
func (r claimRoom) isEmpty(keysQueued bool) bool {
	return r.spare == 0 && (r.Items == 0 || r.overflows && !keysQueued)
}

// claimStep says what one call of claimAndSend has done.
type claimStep struct {
	items    int           // how many it has claimed
	more     bool          // there may be more to do at once
	deferred time.Duration // the longest delay of items that were handed back because their key is busy
	roomAt   time.Time     // when the rate limit admits the next item queued for round-robin, or zero
}

// claimAndSend claims as many items as room allows, and passes them to the sender.
func (c *claimer) claimAndSend(ctx context.Context, store *machine.Store, room claimRoom) (claimStep, error) {
	if err := c.freeLostClaims(ctx, store); err != nil {
		if room.Probe {
			c.flow.CancelProbe()
		}
		return claimStep{}, err
	}
	var got claimed
	var err error
	switch part := c.nextPart(room.Items); {
	case part != nil:
		got, err = c.claimPart(ctx, store, part)
	case room.Probe:
		got, err = c.claimProbe(ctx, store)
	case room.overflows:
		got, err = c.claimOverflowing(ctx, store, room.Items, room.spare)
	default:
		got, err = c.claim(ctx, store, room.Items+c.ahead(room.Permit))
		got.ahead = max(0, firsts(got.items)-room.Items)
	}
	got.probe = room.Probe
	if !c.home.Claimed(got.items) {
		got = claimed{lease: got.lease, more: true}
	}
	if len(got.items) > 0 {
		c.progress.claimed.set(time.Now())
		c.sieving.claimed(got.items)
		c.foundRuns = len(got.items) >= 2*firsts(got.items)
	} else if room.Probe {
		c.flow.CancelProbe()
	}
	c.due.Claimed(got.items, got.swept)
	_, sifting := c.refused.unclaimed.Size()
	step := claimStep{items: len(got.items), more: got.more || sifting}
	if c.due.Sorted() {
		step.roomAt = room.Again
	}
	step.deferred = c.sender.send(ctx, got)
	return step, err
}

// ahead returns how many items to claim beyond the free slots: see sender_ahead.go. It returns 0 after a claim of runs,
// since those claims are large anyway, and runs occupy their slots for long.
func (c *claimer) ahead(room schedule.Permit) int {
	if c.foundRuns || !c.sender.mayClaimAhead() {
		return 0
	}
	return room.Ahead
}

// claim claims up to n items: those of wakes, a page of a sweep, or the items that moving rows from an outbox table
// creates (see claimer_handover.go).
func (c *claimer) claim(ctx context.Context, store *machine.Store, n int) (claimed, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	// Items are waiting, so unlike a mere poll, this claim shouldn't queue for a shared connection.
	if toDo := c.due.State(); toDo.Ready > 0 || toDo.Paging {
		ctx = connect.Patient(ctx, false)
	}
	now := time.Now()
	if c.needsRoundRobin(n, now) {
		return c.claimRoundRobin(ctx, store, n)
	}
	work := c.due.Next(n, now)
	switch {
	case len(work.Wakes) > 0:
		return c.claimWoken(ctx, store, work.Wakes, nil)
	case work.Page:
		return c.claimPage(ctx, store, n)
	}
	return c.claimHandedOver(ctx, store, n, nil)
}

// claimWoken claims those of the woken items that are due. A wake is only a hint: the claim's statement decides.
// overflow may be nil.
func (c *claimer) claimWoken(ctx context.Context, store *machine.Store, wakes []due.Wake, overflow *machine.Overflow) (claimed, error) {
	claimant := c.claimantWithRuns()
	claimant.Routing.Overflow = overflow
	wakes = slices.DeleteFunc(wakes, func(w due.Wake) bool { return c.refused.holds(w.ID) })
	got, missing, err := c.take(wakes, func(ids []int64) (items []machine.Item, err error) {
		wary := c.refused.unclaimed.Wary(time.Now())
		err = c.hangs.run(ctx, store, wary, func(ctx context.Context, s *machine.Store) (err error) {
			items, err = s.Claim(ctx, claimant, ids)
			return err
		})
		return items, err
	})
	switch {
	case err == nil:
		return got, c.putBack(ctx, store, claimant, missing)
	case c.rowsAreAtFault(ctx, store):
		// The first claim may also have failed because the connection was lost, so verify the server's identity.
		c.home.Suspect()
		c.refused.unclaimed.Add(slices.Collect(maps.Values(missing)), time.Now())
		return got, nil
	}
	return claimed{}, err
}

// putBack returns to package due the wakes whose items a claim didn't get.
func (c *claimer) putBack(ctx context.Context, store *machine.Store, claimant machine.Claimer, missing map[int64]due.Wake) error {
	if claimant.Routing.Overflow != nil {
		return c.due.MissedOrLeft(ctx, store, claimant, missing, c.siftSkipped)
	}
	return c.due.Missed(ctx, missing, c.siftSkipped)
}

// take calls claim with the ids in wakes. It returns the claimed items, and the wakes whose items it didn't get.
func (c *claimer) take(wakes []due.Wake, claim func(ids []int64) ([]machine.Item, error)) (claimed, map[int64]due.Wake, error) {
	got := claimed{lease: c.newLease(), more: true}
	missing := make(map[int64]due.Wake, len(wakes))
	ids := make([]int64, len(wakes))
	for i, w := range wakes {
		ids[i] = w.ID
		missing[w.ID] = w
	}
	items, err := claim(ids)
	c.lost.note(items, err)
	if err != nil {
		return got, missing, err
	}
	got.items = items
	for i := range items {
		noteCommit(&items[i], missing[items[i].ID])
		if missing[items[i].ID].Swept {
			got.swept++
		}
		delete(missing, items[i].ID)
		delete(c.sieving.skippedSince, items[i].ID)
	}
	got.woken = len(items) - got.swept
	return got, missing, nil
}

// claimPage claims the next page of a sweep, of up to n items.
func (c *claimer) claimPage(ctx context.Context, store *machine.Store, n int) (claimed, error) {
	got := claimed{lease: c.newLease(), more: true}
	rowsAtFault := false
	err := c.due.ReadPage(ctx, c.claimantWithRuns(), n, func(claimant machine.Claimer, after int64) (found int, last int64, err error) {
		err = c.hangs.run(ctx, store, false, func(ctx context.Context, s *machine.Store) (err error) {
			got.items, err = s.Sweep(ctx, claimant, after, n)
			return err
		})
		c.lost.note(got.items, err)
		rowsAtFault = err != nil && c.rowsAreAtFault(ctx, store)
		got.swept = len(got.items)
		found = firsts(got.items)
		if found > 0 {
			last = got.items[found-1].ID
		}
		return found, last, err
	})
	if rowsAtFault {
		c.sieving.sweepFailed = time.Now()
	}
	// The next sweep claims its items by id, so that it can leave out the rows at fault.
	if rowsAtFault && ctx.Err() == nil {
		// Claim fewer items next time, unless a constraint or a trigger has refused the claim: a smaller one would fail
		// too.
		if !pgerr.Is(err, "23", "P0") {
			c.flow.ClaimFailed()
		}
		return got, nil
	}
	return got, err
}

// claimantWithRuns is claimant for a claim that may take runs. If the database refuses one row of a run, the claim of
// all items before it fails too. So no runs are claimed while the database may refuse a row.
func (c *claimer) claimantWithRuns() machine.Claimer {
	claimant := c.claimant()
	now := time.Now()
	if c.ordered() && !c.limits.Once && !c.mustClaimByID(now) && !c.refused.unclaimed.Wary(now) {
		claimant.Runs = c.flow.Runs(c.sender.runDepth, now)
	}
	return claimant
}

// newLease returns a lease that begins now.
func (c *claimer) newLease() lease {
	now := time.Now()
	return lease{began: now, until: now.Add(c.store.Policy().Lease)}
}

// afterClaim reports that claims work, and waits for the next wake if there is nothing more to do.
func (c *claimer) afterClaim(ctx context.Context, step claimStep) {
	c.progress.advance()
	c.endFailures(step)
	if !step.more {
		c.awaitWork(ctx, c.refused.unclaimed.Before(step.roomAt))
	}
}

// endFailures clears the troubles that a successful step shows to be over. Each failed claim requests a sweep. So if no
// sweep is pending, one has succeeded since the failure, perhaps while the lane waited for room.
func (c *claimer) endFailures(step claimStep) {
	owed := c.due.State().Sweeping
	if owed && !step.more { // no statement has run
		return
	}
	if !owed || !c.due.WakesWentLast() {
		c.trouble.works(c.log, c.name, StepSweep)
	}
	// A sweep also finds the items of a failed claim, so any success ends this trouble, unless the newest item is
	// refused.
	if !c.sieving.newestIsRefused {
		c.trouble.works(c.log, c.name, StepClaim)
	}
}

// standAside records that the lane claims nothing on purpose for now. So it doesn't count as stuck, and earlier
// failures of claims are cleared, since they aren't why items wait. If their cause persists, the next claim reports it
// again.
func (c *claimer) standAside() {
	c.progress.advance()
	c.trouble.forget(c.name, StepSweep, StepClaim)
}

// afterFailure reports a failed claim, and waits before the next one.
func (c *claimer) afterFailure(ctx context.Context, failures int, err error) {
	c.flow.ClaimFailed()
	c.due.Sweep(due.ClaimFailed)
	c.home.Suspect() // there may have been a failover
	step := StepSweep
	if c.due.WakesWentLast() {
		step = StepClaim
	}
	c.trouble.failed(c.log, c.name, step, "items were not claimed", err)
	wait(ctx, machine.Jitter(min(100*time.Millisecond<<min(failures, 6), 5*time.Second)))
}

// awaitRoom waits until the lane may be able to claim again. While calls fail or hang, it uses the time to sort due
// items by key.
func (c *claimer) awaitRoom(ctx, sending context.Context, store *machine.Store, room schedule.Permit) error {
	if c.looksAhead(time.Now()) {
		if more, err := c.lookAhead(sending, store); more || err != nil {
			return err
		}
	}
	began := time.Now()
	await(ctx, room.Again, nil, c.flow.Freed)
	if room.Rated {
		c.observers.emit(rateWaited(time.Since(began)))
	}
	return nil
}

// awaitWork waits until there may be due items, or until latest, unless that is zero. While items are queued for
// round-robin, it also returns when the lane has room for them.
func (c *claimer) awaitWork(ctx context.Context, latest time.Time) {
	if !c.due.Sorted() {
		c.due.Await(ctx, latest, c.handovers.Offered)
		return
	}
	if soon := time.Now().Add(schedule.ProbeEvery); latest.IsZero() || soon.Before(latest) {
		latest = soon // nothing signals the end of an isolated key's pause
	}
	c.due.Await(ctx, latest, c.flow.Freed)
}
