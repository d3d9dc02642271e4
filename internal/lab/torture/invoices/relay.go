package invoices

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/process"
)

func newGate(b biller, now func() time.Time) *gate {
	g := &gate{biller: b, now: now}
	g.Server = httptest.NewServer(g)
	return g
}

// endures is how many failed requests a relay gets before it is killed. It would go on waiting, by the machine's clock.
const endures = 3

func (g *gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Date", g.now().UTC().Format(http.TimeFormat))
	usage := g.biller.sends(r)
	g.mu.Lock()
	if usage {
		g.seen++
	}
	fault, relay, failed := g.run.fault, g.relay, g.seen-g.run.after
	g.mu.Unlock()
	switch {
	case fault == outage: // for reads too
	case fault == healthy || fault == killedEarly || !usage || failed <= 0:
		g.biller.ServeHTTP(w, r)
		return
	case fault == killedAfter || fault == unanswered:
		g.biller.ServeHTTP(httptest.NewRecorder(), r)
	}
	if fault == killedBefore || fault == killedAfter || failed > endures {
		_ = relay.Kill() // it may have ended
	}
	http.Error(w, "unavailable", http.StatusServiceUnavailable)
}

// once runs weir run --once. Without a fault, it has to succeed.
func (w *world) once(ctx context.Context, r run) error {
	if w.note("run: %s", r.fault); r.fault == absent {
		return nil
	}
	config, err := w.configure(stage.RelayRole)
	if err != nil {
		return err
	}
	ctx, ended := context.WithTimeout(ctx, stage.Lasts(spread))
	defer ended()
	hunts := r.fault == healthy && !w.arena.options.Plain && w.packerKills < len(packerSteps)
	if hunts {
		if err := w.exec(ctx, lockPackerSQL); err != nil {
			return err
		}
	}
	w.gate.mu.Lock()
	relay, err := process.Start(process.Options{
		Program: w.arena.options.Program, Config: config, Home: w.arena.Folder, Log: &w.journal, Args: []string{"--once"}, Env: []string{noCollector},
	})
	w.gate.run, w.gate.relay, w.gate.seen = r, relay, 0
	w.gate.mu.Unlock()
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = relay.Kill() })
	if r.fault == killedEarly {
		if err := w.killAsItCounts(ctx, relay); err != nil {
			return err
		}
	}
	killed := false
	if hunts {
		if killed, err = w.killAsItPacks(ctx, relay); err != nil {
			return err
		}
	}
	err = relay.Wait()
	w.gate.mu.Lock()
	w.gate.run = run{}
	w.gate.mu.Unlock()
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("weir run --once hasn't ended within %v of the simulation's time", spread)
	case r.fault == healthy && !killed && err != nil:
		return fmt.Errorf("weir run --once: %w", err)
	}
	// A killed relay's statement may still run, and would see the clock jump.
	return wait.Until(ctx, time.Millisecond, func() (idle bool, err error) {
		return idle, w.db.QueryRow(ctx, `SELECT NOT EXISTS (SELECT FROM pg_stat_activity WHERE usename = $1)`, stage.RelayRole).Scan(&idle)
	})
}

// killAsItCounts kills a relay once it folds rows, unless it ends first. A lock on weir.windows wouldn't show that:
// learning periods takes one too, and the model expects the run to have learnt them.
func (w *world) killAsItCounts(ctx context.Context, relay *process.Relay) error {
	const countsSQL = `
SELECT EXISTS (SELECT FROM pg_locks WHERE relation = 'weir.seen'::regclass AND mode = 'RowExclusiveLock')`
	defer relay.Kill() //nolint:errcheck // it may have ended
	return wait.Until(ctx, 3*time.Millisecond, func() (counts bool, err error) {
		err = w.db.QueryRow(ctx, countsSQL).Scan(&counts)
		return counts || relay.Ended() != nil, err
	})
}

// Each of the packer's writing statements begins by taking this lock.
const (
	lockPackerSQL   = `SELECT pg_advisory_lock(hashtextextended('weir.packs', 0))`
	unlockPackerSQL = `SELECT pg_advisory_unlock(hashtextextended('weir.packs', 0))`
	packerWaitsSQL  = `SELECT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid)))`
)

// packerSteps are how many of those statements pass before each of a seed's kills. They plan, sort identities, pack, and
// sort again. The server finishes the one whose relay is killed.
var packerSteps = []int{2, 0, 1, 3}

// killAsItPacks kills a relay in a statement of its packer, unless it ends first. Packing is a run's last work, so the run
// stays healthy. The caller has taken the packer's lock, and this releases it.
func (w *world) killAsItPacks(ctx context.Context, relay *process.Relay) (killed bool, err error) {
	for passed := 0; ; passed++ {
		var waits bool
		err := wait.Until(ctx, 10*time.Millisecond, func() (bool, error) {
			err := w.db.QueryRow(ctx, packerWaitsSQL).Scan(&waits)
			return waits || relay.Ended() != nil, err
		})
		if err != nil {
			return false, err
		}
		if !waits {
			return false, w.exec(ctx, unlockPackerSQL)
		}
		if passed == packerSteps[w.packerKills] {
			err := relay.Kill()
			w.note("killed after %d of the packer's statements", passed) // the relay has ceased to write the journal
			w.packerKills++
			return true, errors.Join(err, w.exec(ctx, unlockPackerSQL))
		}
		if err := w.exec(ctx, unlockPackerSQL+";"+lockPackerSQL); err != nil { // it queues behind the relay's statement
			return false, err
		}
	}
}
