package relay

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// oldItems keeps a billing provider's lane from sending old items (see machine.Age), and has the provider's sums clear
// them. They stay pending meanwhile, so they keep their places in line, and no other item waits for the provider's answer.
type oldItems struct {
	memory  time.Duration
	records reconcile.Records      // nil if the provider's sums can't be read
	sums    *reconcile.Reconciler  // likewise
	found   chan struct{}          // has a token if the lane has handed back an old item
	failure atomic.Pointer[string] // why the provider can't be asked; nil if it can
}

// oldDelay is how long an old item that was handed back isn't claimed again. Clearing makes it due at once.
const oldDelay = 10 * time.Minute

// newOldItems returns nil unless the lane sends to a billing provider.
func newOldItems(c Config, lc LaneConfig, horizon time.Duration) (*oldItems, error) {
	billing, ok := lc.Exporter.(exporter.Billing)
	if !ok {
		return nil, nil
	}
	o := &oldItems{memory: horizon, found: make(chan struct{}, 1)}
	if remembers := billing.Remembers(); remembers > 24*time.Hour { // the default horizon is for a day
		o.memory = max(horizon, remembers-time.Hour)
	}
	source, ok := lc.Exporter.(reconcile.Source)
	if !ok {
		return o, nil
	}
	var rc reconcile.Config
	if lc.Reconcile != nil {
		rc = *lc.Reconcile
	}
	rc.DB, rc.Exporter, rc.Records, rc.Owner, rc.Logger = beginner{c.Pool}, lc.Name, source.Sums(), c.Owner, c.Logger
	var err error
	o.records = rc.Records
	o.sums, err = reconcile.New(rc)
	return o, err
}

// beginner is a pool as package reconcile needs it.
type beginner struct{ DB }

func (b beginner) Begin(ctx context.Context) (pgx.Tx, error) { return b.BeginTx(ctx, pgx.TxOptions{}) }

// holds returns the outcome of an item that is too old to be sent. It may change it.FirstAttempt.
func (o *oldItems) holds(it *machine.Item) (_ exporter.Outcome, held bool) {
	// If this database has sent it, and may not repeat that, the item is uncertain in any case.
	if o == nil || it.PastHorizon && !it.Untried {
		return exporter.Outcome{}, false
	}
	usage := func() (reconcile.Usage, bool) {
		if o.records == nil {
			return reconcile.Usage{}, true
		}
		return o.records.Usage(it)
	}
	age := machine.Age{Memory: o.memory, Absent: it.Absent}
	if !age.Old(age.Exposed(it, func() time.Time { u, _ := usage(); return u.At }), it.ClaimedAt) {
		return exporter.Outcome{}, false
	}
	if u, sendable := usage(); !sendable || u.Cancels != nil { // the exporter refuses the first, and the second bills nothing
		return exporter.Outcome{}, false
	}
	const why = "another copy of the database may have sent it, and the provider may have forgotten its identifier"
	if o.sums == nil {
		return exporter.Outcome{Kind: exporter.Uncertain, Health: exporter.NotCalled, Code: machine.CodeUnverified, Detail: why}, true
	}
	select {
	case o.found <- struct{}{}:
	default:
	}
	it.FirstAttempt = it.Untried // so that the hand-back undoes all of the claim
	outcome := handedBack(oldDelay, why)
	outcome.Code = machine.CodeAwaitingSums
	return outcome, true
}

// clearsOld reports whether the lane asks the provider about old items.
func (l *lane) clearsOld() bool { return l.old != nil && l.old.sums != nil }

// watchOld clears old items whenever the lane finds some, until ctx ends.
func (l *lane) watchOld(ctx context.Context) {
	for again := l.awaitsSums(ctx); ; {
		var due <-chan time.Time
		if again > 0 {
			due = time.After(again)
		}
		select {
		case <-ctx.Done():
			return
		case <-l.old.found:
		case <-due:
		}
		if l.home.wait(ctx) == nil || !l.turn(ctx) {
			return
		}
		done, err := l.clearOld(ctx)
		if again = done.Again; err != nil || done.Cleared+done.Uncertain == 0 {
			wait(ctx, time.Second)
		}
	}
}

// awaitsSums returns a short time if an earlier process may have handed back old items, and otherwise zero.
func (l *lane) awaitsSums(ctx context.Context) time.Duration {
	all, err := l.store.OldItems(ctx)
	if err != nil || slices.ContainsFunc(all, func(o machine.OldItems) bool { return o.Lane == l.name && o.Code == machine.CodeAwaitingSums }) {
		return time.Millisecond
	}
	return 0
}

// clearOld asks the provider about old items, for a few seconds.
func (l *lane) clearOld(ctx context.Context) (reconcile.Cleared, error) {
	store := l.home.current()
	if store == nil {
		return reconcile.Cleared{Again: time.Second}, nil
	}
	done, err := l.old.sums.Clear(ctx, store, machine.Age{Memory: l.old.memory, Absent: store.Home().Absent})
	if done.Cleared+done.Uncertain > 0 {
		l.queue.RequestSweep()
	}
	if done.Cleared > 0 {
		l.log.Info("the provider doesn't have these old items; sending them", "items", done.Cleared)
	}
	if done.Uncertain > 0 {
		l.log.Error("old items are uncertain, since the provider's sums don't clear them", "items", done.Uncertain, "hint", "run weir doctor")
	}
	switch {
	case err == nil:
		l.old.failure.Store(nil)
	case ctx.Err() == nil:
		why := "has old items that wait for the provider's sums, which can't be read: " + l.redacted(err)
		if l.old.failure.Swap(&why) == nil {
			l.log.Error("old items wait, since the provider's sums can't be read", "error", err, "retrying", true)
		}
	}
	return done, err
}

func (l *lane) redacted(err error) string {
	if l.redact == nil {
		return err.Error()
	}
	return l.redact(err.Error())
}

// waits returns why old items wait, or "".
func (o *oldItems) waits() string {
	if o != nil {
		if why := o.failure.Load(); why != nil {
			return *why
		}
	}
	return ""
}

// oldPatience is the longest time for which Drain and Pass wait until the provider can be asked again.
const oldPatience = 5 * time.Second

// clearOldNow clears the old items that can be cleared now, for a lane without watchOld. It returns how many it changed.
func (l *lane) clearOldNow(ctx context.Context) (changed int, err error) {
	if !l.clearsOld() {
		return 0, nil
	}
	select {
	case <-l.old.found:
	default:
		if l.awaitsSums(ctx) == 0 {
			return 0, nil
		}
	}
	for {
		done, err := l.clearOld(ctx)
		changed += done.Cleared + done.Uncertain
		switch {
		case err != nil:
			return changed, fmt.Errorf("old items wait for the next run: %w", err)
		case done.Again == 0 || done.Again > oldPatience:
			return changed, nil
		}
		wait(ctx, done.Again)
	}
}
