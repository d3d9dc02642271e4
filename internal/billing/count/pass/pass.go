package pass

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/cadence"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// pass is one cut, from the beginning of its transaction to the end. The README of package count describes its stops.
type pass struct {
	cutter *Cutter
	tx     *store.Pipeline
	source string
	began  time.Time
	readAt time.Time // when it had read the cursor

	cursor   position
	snapshot cursor.Snapshot // of the transaction
	work     work
	grouping grouping // only read if there are rows to fold
	// It counts the rows that to shows and from doesn't.
	from cursor.Snapshot
	to   cursor.Snapshot

	expectsLocks bool     // see locked.go
	large        division // see large.go
	suspects     []string // the tenants that may have to be set aside: see aside.go
	accruing     bool     // more series of levels are due than it has taken

	done Cut
}

func (c *Cutter) newPass(tx *store.Pipeline) *pass {
	return &pass{cutter: c, tx: tx, source: cmp.Or(c.Source, store.Own), began: time.Now()}
}

// run makes the cut, and ends the transaction if that succeeds. With search, it finds the tenants that have to be set
// aside among all that it may write for.
//
// A step may leave statements queued, which the next one sends along with its own: see store.Pipeline.
func (p *pass) run(ctx context.Context, search bool) (Cut, error) {
	if err := p.readCursor(ctx); err != nil {
		return Cut{}, err
	}
	if err := p.recallAside(ctx, search); err != nil {
		return Cut{}, err
	}
	if err := p.findWork(ctx); err != nil {
		return Cut{}, err
	}
	if p.isIdle() {
		return p.giveUp(ctx)
	}
	if err := p.claim(ctx, search); err != nil {
		return Cut{}, err
	}
	if err := p.setAside(ctx, search); err != nil {
		return Cut{}, err
	}
	if err := p.write(ctx, p.cutter.aside); err != nil {
		return Cut{}, err
	}
	if err := p.cross(ctx); err != nil {
		return Cut{}, err
	}
	if err := p.move(ctx); err != nil {
		return Cut{}, err
	}
	return p.done, nil
}

// write changes the windows of all tenants but those in a, and enqueues their items. setAside may try it several times.
// It returns once all of its answers are read.
//
// THE ORDER MATTERS: rows for a new destination must find the old one's windows ended.
func (p *pass) write(ctx context.Context, a store.Aside) error {
	p.done.Rows = 0
	if err := p.foldBeforeMoves(ctx, a); err != nil {
		return err
	}
	if err := p.endMovedWindows(ctx, a); err != nil {
		return err
	}
	if err := p.fold(ctx, a); err != nil {
		return err
	}
	if p.source != store.Own { // the cut of weir.usage does the rest, for all sources
		return p.tx.Await(ctx)
	}
	if err := p.accrue(ctx, a); err != nil {
		return err
	}
	if err := p.takeRequests(ctx, a); err != nil {
		return err
	}
	return p.emit(ctx, a)
}

// readCursor takes the transaction's snapshot, and reads what has been counted.
func (p *pass) readCursor(ctx context.Context) (err error) {
	c := p.cutter
	begin(p.tx, c.Label, p.source)
	p.cursor, p.snapshot, err = read(ctx, p.tx, p.source, c.started)
	if err != nil {
		return err
	}
	p.readAt = time.Now()
	c.started = p.cursor.started
	c.unmapped = c.unmapped.still(p.cursor.snapshot, p.began)
	p.snapshot = p.snapshot.Keeping(p.cursor.doubted)
	// A transaction that still runs shows no rows, and may have millions that the index would lead to.
	p.from = p.cursor.snapshot.Ending(p.snapshot.Running)
	return nil
}

// findWork finds out what there is to do. It writes nothing.
func (p *pass) findWork(ctx context.Context) (err error) {
	c := p.cutter
	p.work, err = look(ctx, p.tx, c.aside, p.source, c.modes(), c.large.rows, p.from.Ending(c.unmapped.ids), p.snapshot)
	if err != nil {
		return err
	}
	p.work.large = without(p.work.large, p.cursor.doubted)
	p.done.doubted = len(p.cursor.doubted) > 0
	c.earlyMeters = p.work.earlyMeters
	p.done.Running = p.work.others
	if err := p.findLocks(ctx); err != nil {
		return err
	}
	if p.straysAreLocked() || len(c.aside.Tenants) > 0 {
		p.work.strays = false
	}
	return nil
}

// isIdle reports whether there is nothing to write, not even to the cursor.
func (p *pass) isIdle() bool {
	c := p.cutter
	stillFailing := len(c.unmapped.ids)+len(c.aside.Tenants) > 0
	failureMayHaveEnded := p.cursor.failure != "" && !stillFailing
	return !p.work.any() && !p.cursor.moved && !p.cursor.owed && !failureMayHaveEnded
}

// giveUp ends an idle pass.
func (p *pass) giveUp(ctx context.Context) (Cut, error) {
	p.cutter.large.forget()
	return Cut{Next: p.work.next, Running: p.work.others, Failure: p.cursor.failure, doubted: p.done.doubted}, p.tx.Rollback(ctx)
}

// claim keeps other cuts out, and decides which transactions this one counts. What its writes need travels with the lock.
func (p *pass) claim(ctx context.Context, search bool) error {
	c := p.cutter
	if !search && len(p.suspects) == 0 {
		limit(p.tx, hangsAfter)
	}
	if p.hasRows() {
		p.grouping.read(p.tx)
	}
	if err := p.cursor.lock(ctx, p.tx); err != nil {
		return err
	}
	p.to = p.snapshot
	if p.work.first != 0 {
		p.to = p.snapshot.Before(p.work.first + cmp.Or(c.span, firstSpan))
	}
	if err := p.leaveOutLarge(ctx); err != nil {
		return err
	}
	c.wrote = true
	return nil
}

// hasRows reports whether there may be anything to fold.
func (p *pass) hasRows() bool {
	return p.source != store.Own || p.work.first != 0 || p.work.late || p.work.strays
}

// leavesRows reports whether there is a backlog: later transactions have committed than those that the pass counts.
func (p *pass) leavesRows() bool { return p.to.Xmax < p.snapshot.Xmax }

// fold adds the new rows to their windows, and the strays whose meter is known now.
func (p *pass) fold(ctx context.Context, a store.Aside) error {
	if err := rescue(ctx, p.tx, p.source, p.work); err != nil {
		return err
	}
	return p.foldFrom(ctx, a, p.from.Ending(p.large.early), p.work.strays)
}

// foldFrom adds the rows that from doesn't show to their windows.
func (p *pass) foldFrom(ctx context.Context, a store.Aside, from cursor.Snapshot, strays bool) error {
	if !p.hasRows() {
		return p.endMovedKeys(ctx) // planning the fold would be most of the cut
	}
	err := p.cutter.unmapped.around(ctx, p.tx, p.source, from, p.to, func(except []uint64) error {
		return p.foldRows(ctx, a, from, slices.Concat(except, p.cursor.doubted), strays)
	})
	if err != nil {
		return err
	}
	return p.endMovedKeys(ctx)
}

// accrue gives time-weighted windows their totals.
func (p *pass) accrue(ctx context.Context, a store.Aside) (err error) {
	p.accruing, err = accrue(ctx, p.tx, a, p.work)
	return err
}

// emit enqueues items for the windows that are due, and for those that somebody waits for.
func (p *pass) emit(ctx context.Context, a store.Aside) error {
	c := p.cutter
	if p.done.Large { // its rows may belong in any window
		return p.tx.Await(ctx)
	}
	if !p.work.flush || p.leavesRows() { // usage from before the request may be left
		return c.emitFree(ctx, p.tx, a, &p.done)
	}
	if err := c.hurry(ctx, p.tx, a); err != nil {
		return err
	}
	if err := c.emitFree(ctx, p.tx, a, &p.done); err != nil {
		return err
	}
	return fulfil(ctx, p.tx, a, c.Flushing)
}

// cross enqueues an item for each step of a threshold that is reached.
func (p *pass) cross(ctx context.Context) error {
	if !p.work.limits {
		return nil
	}
	return fetch.Wrap("thresholds", cross(ctx, p.tx, &p.done))
}

// move makes the pass's snapshot the cursor, and commits.
func (p *pass) move(ctx context.Context) error {
	c := p.cutter
	if p.expectsLocks && p.work.strays {
		c.placed = true
	}
	p.done.Failure = cmp.Or(c.unmapped.failure(), c.aside.Failure())
	counted := p.to.Keeping(c.unmapped.ids).Keeping(p.large.waiting)
	p.cursor.move(p.tx, counted, p.done.Rows, p.done.Failure, p.rest())
	if err := p.tx.Commit(ctx); err != nil {
		return err
	}
	c.large.committed(p.large)
	c.passedAt = p.readAt
	if p.leavesRows() || p.accruing {
		p.done.More = true
	}
	if p.work.first != 0 {
		c.adapt(p.to.Xmax-p.work.first, time.Since(p.began), p.done.More)
	}
	return nil
}

// rest returns for how long no relay shall begin a pass after this one.
func (p *pass) rest() time.Duration {
	round := p.cutter.round
	if !p.work.earlyMeters || p.leavesRows() || round.Began.IsZero() {
		return 0
	}
	return cadence.Rest(time.Since(round.Began) - round.wire().Total())
}
