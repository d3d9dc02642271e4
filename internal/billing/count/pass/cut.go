package pass

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/count/emit"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// A cut is the transaction that counts new usage into windows. This file has what lasts from one cut to the next, and
// pass.go what a cut does.

// Cutter counts the rows of a source. One goroutine may use it. Each relay has one, and at any time one of them cuts.
type Cutter struct {
	DB store.DB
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
	// Answers returns those of the relay's settings. Nil: they have none, and hold no meter.
	Answers func() store.Answers
	// Flushing gets a value, if it has room, whenever a cut leaves a request for a flush waiting.
	Flushing chan<- struct{}

	unmapped unmapped
	aside    store.Aside
	large    large
	torn     chan struct{} // wakes the job that divides windows; nil: none runs
	doubts   chan struct{} // wakes the job that runs Judge; nil: none does
	wrote    bool          // the latest cut has got as far as its windows
	refused  int           // how many such cuts in a row the database has refused
	part     int           // how many windows the next cut may emit, if it has to find one that is locked; 0: Items
	locks    time.Time     // until when windows may be locked
	placed   bool          // a cut has tried to place strays since they were found locked
	hurried  time.Time     // when it last tried to fulfil old requests for a flush
	started  time.Time     // see position
	span     uint64        // how many transaction ids the next cut may pass, if there are more; 0: firstSpan
	folded   int64         // how many rows its latest fold has counted

	round       Round     // that the next cut belongs to; zero without a Counter
	earlyMeters bool      // the latest cut has found meters that make early items
	passedAt    time.Time // a moment after the latest cut with work began its transaction
}

// CurrentAnswers calls Answers, if that is set.
func (c *Cutter) CurrentAnswers() store.Answers {
	if c.Answers == nil {
		return store.Answers{}
	}
	return c.Answers()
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

	torn    bool // windows wait to be divided
	doubted bool // transactions wait for Judge
}

const firstSpan = 1 << 12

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
	if c.refused++; store.Refusal(err) == "" || !c.wrote {
		c.refused = 0
	}
	// Other relays and locks cause ErrBusy, but a trigger may raise any error.
	if c.refused > 0 && (!errors.Is(err, store.ErrBusy) || c.refused%3 == 0) {
		if again, err := c.try(ctx, true); store.Refusal(err) == "" {
			c.refused = 0
			return again, err
		}
	}
	if cut.torn {
		err = c.divide(ctx, &cut)
	}
	if cut.doubted && err == nil {
		err = c.judge(ctx, &cut)
	}
	return cut, err
}

// divide has the torn windows divided that a cut has met: beside the cuts while Counter.Run runs, and otherwise now.
func (c *Cutter) divide(ctx context.Context, done *Cut) error {
	if c.torn != nil {
		wait.Wake(c.torn)
		return nil
	}
	divided, err := divide.Divider{DB: c.DB, Label: c.Label}.Run(ctx)
	done.More = done.More || divided
	return err
}

// try cuts in a transaction. With search, it first finds the tenants that have to be set aside.
func (c *Cutter) try(ctx context.Context, search bool) (Cut, error) {
	tx, err := store.Begin(ctx, c.DB, pgx.TxOptions{IsoLevel: pgx.RepeatableRead}, c.round.wire())
	if err != nil {
		return Cut{}, fmt.Errorf("cut: %w", err)
	}
	cut, err := c.newPass(tx).run(ctx, search)
	if err != nil {
		_ = tx.Rollback(context.WithoutCancel(ctx)) // the connection may be gone
		if err = store.Busy(c.latch(ctx, err)); !errors.Is(err, store.ErrBusy) {
			c.large.fail(err)
		}
		return Cut{}, fmt.Errorf("cut: %w", err)
	}
	return cut, nil
}

// note replaces what an earlier try to emit has done.
func (done *Cut) note(emitted emit.Summary) {
	done.Items = emitted.Items
	done.Held = emitted.Held
	done.More = emitted.More
	done.torn = emitted.Torn
	done.Next = cmp.Or(emitted.Next, done.Next)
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
