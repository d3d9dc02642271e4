package count

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/machine"
)

// A cut is the transaction that counts new usage into windows.

// Cutter counts the rows of a source. One goroutine may use it. Each relay has one, and at any time one of them cuts.
type Cutter struct {
	DB DB
	// Source is whose rows it counts. Defaults to Own. Only the cuts of Own emit, for the windows of all sources.
	Source string
	// Items limits the items that a cut emits. Defaults to 10,000.
	Items int
	// Pace is how long a cut should take while there is a backlog. Defaults to 5 s. A single transaction of a producer
	// is never divided.
	Pace time.Duration
	// Modes are those in which this relay's lanes send, live or test, by lane. It leaves windows that are billed in the
	// other mode to other relays. It emits those of lanes that aren't named.
	Modes map[string]string
	// Label is the database's label if others bill to the same accounts. Windows then emit only as far as Check allows.
	Label string
	// Flushing gets a value, if it has room, whenever a cut leaves a request for a flush waiting.
	Flushing chan<- struct{}

	unmapped  unmapped
	aside     aside
	large     large
	torn      chan struct{} // wakes the job that divides windows; nil: none runs
	withholds bool          // no window may emit yet
	wrote     bool          // the latest cut has got as far as its windows
	refused   int           // how many such cuts in a row the database has refused
	part      int           // how many windows the next cut may emit, if it has to find one that is locked; 0: Items
	locks     time.Time     // until when windows may be locked
	placed    bool          // a cut has tried to place strays since they were found locked
	hurried   time.Time     // when it last tried to fulfil old requests for a flush
	started   time.Time     // see position
	span      uint64        // how many transaction ids the next cut may pass, if there are more; 0: firstSpan
}

// Cut is what a cut has done.
type Cut struct {
	Rows  int64 // rows that were counted
	Items int   // items that were emitted: enqueued in weir.outbox
	Held  int   // windows that are due and held; weir.windows.held says why
	// More reports that there is more to do at once.
	More bool
	// Next is when the next window is due by the database's clock; zero if none is.
	Next time.Time
	// Locked is who has locked windows, whose usage is set aside. "" if nobody has.
	Locked string
	// Failure says why some rows wait, while the others are counted. "" if none do.
	Failure string
	// Running reports that transactions were running. One whose commit is in the log already may become visible only
	// now.
	Running bool
	// Large reports that large transactions were left for a later cut, and that therefore no window has emitted. Only the
	// cuts of Counter.Run leave any. It is also set until Counter.Prepared.
	Large bool

	torn bool // windows wait to be divided
}

// locksLast is how long cuts expect locked windows after they have met one. Meanwhile they don't wait for locks, and
// only the first of them tries to place strays until the lock is gone.
const locksLast = time.Minute

const firstSpan = 1 << 12

// These statements act on the requests that changed edges, customers and meters leave in weir.flushes.
var (
	moveWindowsSQL = statement("move", nil)
	leaveSQL       = statement("leave", nil)
	reopenSQL      = statement("reopen", variables{"locked": "$1"})
)

// Cut counts the usage that became visible since the last cut, and emits the windows that are due, in one transaction.
// If there is nothing to do, it writes nothing.
//
// After an error nothing has changed, or everything has: if the connection broke during COMMIT. The next cut continues
// from where the cursor is.
//
// Errors: ErrBusy, *CopiedError.
func (c *Cutter) Cut(ctx context.Context) (Cut, error) {
	c.wrote = false
	cut, err := c.try(ctx, false)
	if c.refused++; refusal(err) == "" || !c.wrote {
		c.refused = 0
	}
	// Other relays and locks cause ErrBusy, but a trigger may raise any error.
	if c.refused > 0 && (!errors.Is(err, ErrBusy) || c.refused%3 == 0) {
		if again, err := c.try(ctx, true); refusal(err) == "" {
			c.refused = 0
			return again, err
		}
	}
	if cut.torn {
		err = c.divide(ctx, &cut)
	}
	return cut, err
}

// divide has the torn windows divided that a cut has met: beside the cuts while Counter.Run runs, and otherwise now.
func (c *Cutter) divide(ctx context.Context, done *Cut) error {
	if c.torn != nil {
		select {
		case c.torn <- struct{}{}:
		default:
		}
		return nil
	}
	divided, err := divider{db: c.DB, label: c.Label}.run(ctx)
	done.More = done.More || divided
	return err
}

// try cuts in a transaction. With search, it first finds the tenants that have to be set aside.
func (c *Cutter) try(ctx context.Context, search bool) (Cut, error) {
	tx, err := c.DB.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	if err != nil {
		return Cut{}, fmt.Errorf("cut: %w", err)
	}
	cut, err := c.cut(ctx, tx, search)
	if err != nil {
		_ = tx.Rollback(context.WithoutCancel(ctx)) // the connection may be gone
		if err = busy(c.latch(ctx, err)); !errors.Is(err, ErrBusy) {
			c.large.fail(err)
		}
		return Cut{}, fmt.Errorf("cut: %w", err)
	}
	return cut, nil
}

// cut ends tx if it succeeds.
func (c *Cutter) cut(ctx context.Context, tx pgx.Tx, search bool) (done Cut, err error) {
	began := time.Now()
	source := cmp.Or(c.Source, Own)
	if _, err := tx.Exec(ctx, labelSQL(c.Label)+fmt.Sprintf(beginSQL, relation(source))); err != nil {
		return done, err
	}
	at, now, err := read(ctx, tx, source, c.started)
	if err != nil {
		return done, err
	}
	c.started = at.started
	c.unmapped = c.unmapped.still(at.snapshot, began)
	var suspects []string
	if search || began.After(c.aside.until) || at.failure == "" {
		suspects, c.aside = c.aside.tenants, aside{}
	}
	if err := c.aside.set(ctx, tx); err != nil {
		return done, err
	}
	// A transaction that still runs shows no rows, and may have millions that the index would lead to.
	from := at.snapshot.Ending(now.Running)
	work, err := look(ctx, tx, c.aside, source, c.modes(), from.Ending(c.unmapped.ids), now)
	if err != nil {
		return done, err
	}
	locks := began.Before(c.locks)
	if locks {
		if done.Locked, err = holder(ctx, tx, []string{"weir.windows", "weir.strays", "weir.seen"}); err != nil {
			return done, err
		}
		c.placed = c.placed && done.Locked != ""
	}
	work.strays = work.strays && (!locks || !c.placed) && len(c.aside.tenants) == 0
	if !work.any() && !at.moved && !at.owed && (at.failure == "" || len(c.unmapped.ids)+len(c.aside.tenants) > 0) {
		c.large.forget()
		return Cut{Next: work.next, Running: work.others, Failure: at.failure}, tx.Rollback(ctx)
	}
	if err := at.lock(ctx, tx); err != nil {
		return done, err
	}
	to := now
	if work.first != 0 {
		to = now.Before(work.first + cmp.Or(c.span, firstSpan))
	}
	large, err := c.large.plan(ctx, tx, at.history, from, work)
	if err != nil {
		return done, err
	}
	if slices.Contains(large.waiting, work.first) {
		from.Xmax = work.first + 1 // no rows are visible before it
	}
	from = from.Ending(large.waiting)
	done.Running = work.others
	done.Large = len(large.waiting) > 0 || c.withholds
	c.wrote = true
	count := func(a aside, from cursor.Snapshot, strays bool) error {
		if source == Own && work.first == 0 && !work.late && !strays && large.summed == nil {
			return nil // planning the statement would be most of the cut
		}
		var rows int64
		err := c.unmapped.around(ctx, tx, source, from, to, func(except []uint64) (err error) {
			rows, err = fold(ctx, tx, a, source, from, to, except, large.summed, strays, locks)
			return err
		})
		if done.Rows += rows; machine.IsLocked(err) {
			c.locks, c.placed = time.Now().Add(locksLast), false
		}
		return err
	}
	var accruing bool
	write := func(a aside) (err error) {
		if done.Rows = 0; len(large.early) > 0 {
			if err := count(a, cursor.Snapshot{Xmax: to.Xmax, Running: large.early}, false); err != nil {
				return err
			}
		}
		if work.flush { // BEFORE THE FOLD: rows for a new destination must find the old one's windows ended
			if _, err := tx.Exec(ctx, a.in(moveWindowsSQL)); err != nil {
				return fmt.Errorf("end the windows of changed destinations: %w", err)
			}
		}
		if err := rescue(ctx, tx, source, work); err != nil {
			return err
		}
		if err := count(a, from.Ending(large.early), work.strays); err != nil || source != Own {
			return err
		}
		if accruing, err = accrue(ctx, tx, a, work); err != nil {
			return err
		}
		if work.flush {
			if _, err := tx.Exec(ctx, a.in(leaveSQL)); err != nil {
				return fmt.Errorf("move the levels of tenants that have left a customer: %w", err)
			}
			var locked []string
			if err := tx.QueryRow(ctx, a.in(tearSQL)).Scan(&locked); err != nil {
				return fmt.Errorf("find torn windows: %w", err)
			}
			if _, err := tx.Exec(ctx, a.in(reopenSQL), locked); err != nil {
				return fmt.Errorf("find the windows that a change affects: %w", err)
			}
		}
		if done.Large { // its rows may belong in any window
			return nil
		}
		// Else usage from before the request may be left.
		return c.emit(ctx, tx, a, work.flush && to.Xmax == now.Xmax, &done)
	}
	if search {
		if suspects, err = tenants(ctx, tx, newRows(source, from, to, c.unmapped.ids)); err != nil {
			return done, err
		}
	}
	if hurried := c.hurried; len(suspects) > 0 {
		c.aside, err = findAside(ctx, tx, suspects, func(a aside) error {
			defer func() { c.hurried, c.part = hurried, 0 }()
			return write(a)
		})
	} else {
		err = limit(ctx, tx, hangsAfter)
	}
	if err != nil {
		return done, err
	}
	if err := write(c.aside); err != nil {
		return done, err
	}
	if work.limits {
		crossed, err := cross(ctx, tx)
		if err != nil {
			return done, fmt.Errorf("thresholds: %w", err)
		}
		done.add(crossed)
	}
	if locks {
		c.placed = c.placed || work.strays
	}
	done.Failure = cmp.Or(c.unmapped.failure(), c.aside.failure())
	if err := at.move(ctx, tx, to.Keeping(c.unmapped.ids).Keeping(large.waiting), done.Rows, done.Failure); err != nil {
		return done, err
	}
	if err := tx.Commit(ctx); err != nil {
		return done, fmt.Errorf("commit: %w", err)
	}
	c.large.committed(large)
	if to.Xmax < now.Xmax || accruing {
		done.More = true
	}
	if work.first != 0 {
		c.adapt(to.Xmax-work.first, time.Since(began), done.More)
	}
	return done, nil
}

// emit enqueues items for the windows that are due, and with flush, for those that somebody waits for.
func (c *Cutter) emit(ctx context.Context, tx pgx.Tx, a aside, flush bool, done *Cut) error {
	if flush {
		all := time.Since(c.hurried) >= time.Minute
		if _, err := tx.Exec(ctx, a.in(hurrySQL), all); err != nil {
			return fmt.Errorf("flush: %w", err)
		}
		if all {
			c.hurried = time.Now()
		}
	}
	if err := c.emitFree(ctx, tx, a, done); err != nil {
		return err
	}
	if flush {
		return fulfil(ctx, tx, a, c.Flushing)
	}
	return nil
}

// add includes what a cut has done about thresholds.
func (done *Cut) add(c crossing) {
	if done.Items += c.items; c.next == nil {
		return
	}
	if done.Next.IsZero() || c.next.Before(done.Next) {
		done.Next = *c.next
	}
	done.More = done.More || c.left && done.Rows == 0 // new rows go first
}

// modes returns Modes as a parameter.
func (c *Cutter) modes() string {
	text, _ := json.Marshal(c.Modes) // a map of texts: it can't fail
	return string(text)
}

// adapt changes the span after a cut that passed so many ids, and perhaps had to leave more.
func (c *Cutter) adapt(passed uint64, took time.Duration, more bool) {
	switch pace := cmp.Or(c.Pace, 5*time.Second); {
	case took > pace:
		c.span = max(passed/2, 1)
	case took < pace/2 && more:
		c.span = 2 * max(passed, 1)
	}
}
