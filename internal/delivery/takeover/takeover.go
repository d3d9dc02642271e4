// Package takeover finds relays that have died, and frees their items within seconds instead of at the end of their
// leases.
//
// Each relay names a lock in its row of weir.relays (see connect.LifeLock). Postgres frees that lock when the relay's last
// session has ended. A relay that finds it free for long enough ends the leases of that owner, and marks the row. From
// then on the dead relay has no say in a destination.
//
// The verdict may be wrong, since a relay can live without a connection. That is safe: the fence refuses its outcomes once
// an item is claimed again, and the repeat has the same identifier. Each wrong verdict repeats the items that the
// relay had claimed. A relay that finds its own row marked reports again.
//
// A relay without a lock, and one that is frozen or cut off while its sessions last, keeps its items until their leases
// end.
package takeover

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/homewatch"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/presence"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// These are the pauses between two checks.
const (
	usualPause  = time.Second
	urgentPause = 250 * time.Millisecond // while a lock is free, or the database doesn't respond
)

// Watch checks whether the other relays live. Only its job's goroutine uses it, except for ConnectionLost.
type Watch struct {
	DB    machine.DB
	Home  *homewatch.Watch
	Peers *presence.Presence
	Log   *slog.Logger
	// Busy reports whether a lane has items to send or to wait for. The leases of other relays are among them. Otherwise a
	// dead relay delays nothing, and the watch runs no statement.
	Busy func() bool
	// Freed gets the items of a lane whose leases end after delay.
	Freed func(lane string, ids []int64, delay time.Duration)

	lost     atomic.Bool // a statement has failed since the last check
	absences absences
}

// ConnectionLost tells the watch that this relay may have been without sessions, and the others too. It is safe for
// concurrent use.
func (w *Watch) ConnectionLost() { w.lost.Store(true) }

// Job returns the job that keeps the watch.
func (w *Watch) Job() job.Job {
	return job.Paced(job.Job{First: urgentPause}, func(ctx context.Context) time.Duration {
		lost := w.lost.Swap(false)
		if lost {
			w.absences.lostContact()
		}
		if lost || w.absences.any() {
			ctx = connect.Patient(ctx, false) // items may wait for this check
		} else if !w.Busy() && w.Peers.Sends() {
			return usualPause
		}
		if err := w.check(ctx); err != nil {
			return w.afterFailure(err)
		}
		if w.absences.any() {
			return urgentPause
		}
		return usualPause
	})
}

// afterFailure returns the pause after a failed check. The relay's other checks report the cause.
func (w *Watch) afterFailure(err error) time.Duration {
	w.Log.Debug("other relays not checked", "error", err)
	if pgerr.Refused(err) {
		w.absences.forget()
		return timeout.Check
	}
	w.ConnectionLost() // the next check opens a new session, which takes this relay's own lock again
	return urgentPause
}

// check reads which relays have sessions, and takes over from those that have had none for long enough.
func (w *Watch) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	me := w.Peers.Self()
	relays, err := ReadRelays(ctx, w.DB, me.StartedAt)
	if err != nil {
		return err
	}
	started := make([]time.Time, len(relays))
	for i, r := range relays {
		started[i] = r.StartedAt
	}
	w.Peers.Expect(started)
	for _, dead := range w.absences.see(relays, time.Now()) {
		if err := w.takeOver(ctx, dead); err != nil {
			return err
		}
	}
	return nil
}

// takeOver ends the leases of a dead relay, and marks its row.
//
// ORDER: the leases, then the row. If this relay dies in between, the next one does both again.
func (w *Watch) takeOver(ctx context.Context, dead Relay) error {
	store := w.Home.Current()
	if store == nil { // this relay may change no item, or doesn't know yet
		return nil
	}
	items := 0
	for name, lane := range dead.Lanes {
		delay := time.Duration(lane.Takeover.DelaySeconds * float64(time.Second))
		ids, err := store.EndLeases(ctx, machine.Leases{Exporter: name, Owner: dead.Owner}, delay)
		if err != nil {
			return err
		}
		items += len(ids)
		w.Freed(name, ids, delay)
	}
	marked, err := markTakenOver(ctx, w.DB, dead, store.Home().History)
	if marked || items > 0 {
		w.Log.Info("a relay has no connection any more; taking over its items", "relay", dead.Owner, "items", items)
	}
	w.Peers.Hurry()
	return err
}

// Offer returns what a lane tells the other relays, so that they can take over its items. delay is how long they have to
// wait after they have found the relay dead.
func Offer(lock connect.LifeLock, delay time.Duration) home.Takeover {
	if lock == 0 {
		return home.Takeover{}
	}
	return home.Takeover{Lock: int32(lock), DelaySeconds: delay.Seconds()}
}
