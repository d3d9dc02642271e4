package torture

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

// strikes plays one track of a plan of make torture: its faults (strikes), one after the other.
func (w *world) strikes(ctx context.Context, track []Strike) {
	for _, s := range track {
		if wait.For(ctx, s.Pause) != nil {
			return
		}
		w.journal.note("strike: %v", s)
		switch err := w.persist(ctx, func() error { return w.strike(ctx, s) }); {
		case ctx.Err() != nil:
			return
		case err != nil:
			w.fail("harness: strike %s: %w", s.Kind, err)
		default:
			w.journal.note("strike %s is over", s.Kind)
		}
	}
}

func (w *world) strike(ctx context.Context, s Strike) error {
	r := w.relays[s.Relay]
	both := []proxy.Direction{proxy.ToServer, proxy.ToClient}
	hold, swallow, limit := proxy.Harm{Hold: true}, proxy.Harm{Swallow: true}, proxy.Harm{Limit: s.N}
	strikes := map[string]func() error{
		"kill":               func() error { return w.again(ctx, r, s.For/4, r.kill) },
		"stop":               func() error { return w.again(ctx, r, s.For/4, r.stop) },
		"freeze":             func() error { return w.freeze(ctx, r, s.For*2) },
		freezeHolder:         func() error { return w.freezeHolder(ctx) },
		"kill-after-enqueue": func() error { return w.killAfterEnqueue(ctx, r) },
		"kill-after-claim":   func() error { return w.killAfterClaim(ctx) },
		"kill-after-request": func() error { return w.killAtCall(ctx, fault.Before) },
		"kill-after-taken":   func() error { return w.killAtCall(ctx, fault.After) },
		"kill-after-answer":  func() error { return w.killAtSettle(ctx, proxy.ToServer) },
		"kill-after-settle":  func() error { return w.killAtSettle(ctx, proxy.ToClient) },
		"kill-before-status": func() error { return w.killBeforeStatus(ctx) },
		"outage": func() error {
			w.provider.Down(true)
			defer w.provider.Down(false)
			return wait.For(ctx, s.For*2)
		},
		"slow-provider":       func() error { return w.slowProvider(ctx, s.For) },
		"crash-postgres":      func() error { return w.crash(ctx, w.arena.cluster.Crash, s.For) },
		"kill-postgres":       func() error { return w.crash(ctx, w.arena.cluster.Kill, s.For) },
		"terminate-pool":      func() error { return w.terminate(ctx, "client backend") },
		"terminate-walsender": func() error { return w.terminate(ctx, "walsender") },
		"cut-pool":            func() error { return cut(ctx, r.pool, s.For) },
		"cut-stream":          func() error { return cut(ctx, r.stream, s.For) },
		"hold-pool":           func() error { return during(ctx, r.pool, s.For, hold, both...) },
		"hold-stream":         func() error { return during(ctx, r.stream, s.For, hold, both...) },
		"swallow-pool":        func() error { return forgotten(ctx, r.pool, s.For, swallow, both...) },
		"swallow-stream":      func() error { return forgotten(ctx, r.stream, s.For, swallow, both...) },
		"half-pool":           func() error { return forgotten(ctx, r.pool, s.For, swallow, proxy.ToClient) },
		"half-stream":         func() error { return forgotten(ctx, r.stream, s.For, swallow, proxy.ToServer) },
		"cut-message-pool":    func() error { return forgotten(ctx, r.pool, s.For, limit, proxy.ToClient) },
		"cut-message-stream":  func() error { return forgotten(ctx, r.stream, s.For, limit, proxy.ToClient) },
		"delay":               func() error { return during(ctx, r.pool, s.For, proxy.Harm{Delay: s.For / 20}, both...) },
		"drop-slot":           func() error { return w.dropSlot(ctx) },
		"steal-slot":          func() error { return w.stealSlot(ctx, s.For*2) },
		"lose-slot":           func() error { return w.loseSlot(ctx) },
		"late-visibility":     func() error { return w.lateVisibility(ctx, s.For) },
		"long-transaction":    func() error { return w.longTransaction(ctx, s.For*2) },
		"bulk-write":          func() error { return w.bulkWrite(ctx, 50*s.N) },
		"kill-in-cut":         func() error { return w.killInCut(ctx, s.N%len(cutSteps)) },
		"flush":               func() error { return w.flush(ctx) },
		"trim":                func() error { return w.trim(ctx) },
		"requeue":             func() error { return w.requeue(ctx) },
		"abandon":             func() error { return w.abandon(ctx) },
		"recover":             func() error { return w.recover(ctx, s, false) },
		"recover-by-proof":    func() error { return w.recover(ctx, s, true) },
		"hold":                func() error { return w.hold(ctx) },
		"mend":                func() error { return w.part(ctx) },
		"next-day":            func() error { return w.nextDay(ctx) },
		copyDatabase:          func() error { return w.copy(ctx) },

		// These belong to plans with a blow.
		"freeze-long":  func() error { return w.freezeLong(r, time.Duration(s.N)*longLease/3200) },
		meterGoesAway:  func() error { return w.loseMeter(ctx, s) },
		"cut-all":      func() error { return cut(ctx, w.front, s.For) },
		"storm":        func() error { return w.storm(ctx, s) },
		"slow-answers": func() error { return w.slowAnswers(ctx) },
		"failover":     func() error { return w.failover(ctx, s) },
		"cutover":      func() error { return w.cutover(ctx) },
		"restore":      func() error { return w.restore(ctx) },
		"staging":      func() error { return w.staging(ctx) },
		"copy-back":    func() error { return w.copyBack(ctx) },
		"night":        func() error { return w.night(ctx, s) },

		"planned-switchover": func() error { return w.plannedSwitchover(ctx) },
	}
	if do := strikes[s.Kind]; do != nil {
		return do()
	}
	return fmt.Errorf("there is no strike %q", s.Kind)
}
