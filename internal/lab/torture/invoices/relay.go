package invoices

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/process"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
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
	err = relay.Wait()
	w.gate.mu.Lock()
	w.gate.run = run{}
	w.gate.mu.Unlock()
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("weir run --once hasn't ended within %v of the simulation's time", spread)
	case r.fault == healthy && err != nil:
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
