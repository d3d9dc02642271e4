package shards

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/base/wait"
)

// Run plays a seed, and judges its invoices.
func (a *Arena) Run(ctx context.Context, seed uint64) (Result, error) {
	w := &world{plan: draw(seed, a.options.Databases, a.options.Servers), arena: a}
	w.defaultPace = !a.options.Plain && !w.losesSentUsage()
	err := w.play(ctx)
	if err != nil || a.options.Keep {
		w.explain(ctx, err)
	}
	_ = w.Close() // the next start removes what is left
	if err != nil || a.options.Keep {
		path := filepath.Join(a.options.Dir, fmt.Sprintf("shards-%d-%d.txt", a.options.Databases, seed))
		kept := errors.Join(os.MkdirAll(a.options.Dir, 0o755), os.WriteFile(path, w.journal.Bytes(), 0o644))
		if err = errors.Join(err, kept); err != nil {
			return w.result, fmt.Errorf("seed %d: %v\n%w\nsee %s", seed, w.result, err, path)
		}
	}
	return w.result, nil
}

func (w *world) play(ctx context.Context) error {
	steps := []func(context.Context) error{w.begin}
	for act := range acts {
		steps = append(steps, func(ctx context.Context) error { return w.act(ctx, act) })
	}
	for _, step := range append(steps, w.countBusiestHour, w.endPeriods, w.judgeBills, w.judgeLogs, w.judgeReports, w.judgeBlindReports, w.judgePacks) {
		if err := step(ctx); err != nil {
			return errors.Join(w.uncorrected, err)
		}
	}
	return w.uncorrected
}

// begin starts everything.
func (w *world) begin(ctx context.Context) error {
	if err := errors.Join(w.startStripe(), w.arena.Clock.Jump(w.begins(0).Add(-5*time.Minute)), w.startServers(ctx)); err != nil {
		return err
	}
	for _, t := range w.tenants {
		if err := w.enrol(ctx, t); err != nil {
			return err
		}
	}
	if err := w.startRelays(); err != nil {
		return err
	}
	return w.everywhere(ctx, after("the start"), func(i int) error {
		return w.lacks(ctx, i, `SELECT 'no relay has stored the meters' WHERE NOT EXISTS (SELECT FROM weir.meters)`)
	})
}

// jump sets the clock. It writes to each server's WAL, since a relay that streams waits by the machine's clock until that moves.
func (w *world) jump(ctx context.Context, to time.Time) error {
	if err := w.arena.Clock.Jump(to); err != nil {
		return err
	}
	w.note("the clock has jumped")
	for i := range w.servers {
		if err := w.exec(ctx, i, `SELECT pg_logical_emit_message(true, 'clock', '')`); err != nil {
			return err
		}
	}
	return nil
}

// act has producers, moves and faults run side by side, each at its moment.
func (w *world) act(ctx context.Context, act int) error {
	if act > 0 && w.begins(act-1).Before(w.renewal) && w.begins(act).After(w.renewal) {
		if err := w.learnt(ctx); err != nil {
			return err
		}
	}
	if w.lossy(act) {
		if err := w.busySteps(ctx, -stepsBefore, 0); err != nil {
			return err
		}
	}
	if err := w.jump(ctx, w.notPast(w.begins(act))); err != nil {
		return err
	}
	if w.lossy(act) { // what is due because of the jump isn't lost
		if err := errors.Join(w.rest(ctx, act-1, after("a jump")), w.catchUp(ctx)); err != nil {
			return err
		}
	}
	began := time.Now()
	running, within := errgroup.WithContext(ctx)
	reach := func(m moment) error { return wait.For(within, time.Until(began.Add(m.after))) }
	at := func(m moment, do func() error) {
		if m.act == act {
			running.Go(func() error {
				if err := reach(m); err != nil {
					return err
				}
				return do()
			})
		}
	}
	for _, t := range w.tenants {
		for _, r := range t.writes {
			if !t.busy {
				at(r.moment, func() error { return w.produce(within, t, r) })
			}
		}
		for _, m := range t.moves {
			at(m.moment, func() error { return w.move(within, t, m, &w.result.Moves) })
		}
	}
	for _, k := range w.kills {
		at(k.moment, func() error { return w.killRelay(within, k) })
	}
	at(w.outage.moment, func() error { return w.takeDown(within, w.outage) })
	f := w.failover
	if f.loses != nothing {
		f.after -= f.lag
	}
	at(f.moment, func() error { return w.failOver(within) })
	if err := running.Wait(); err != nil || act != f.act {
		return err
	}
	if err := w.recovered(ctx); err != nil {
		return err
	}
	return w.busySteps(ctx, stepsLost, stepsLost+stepsAfter)
}

// endPeriods lets the hours after the acts pass, and then the second period, until its invoices are final.
func (w *world) endPeriods(ctx context.Context) error {
	pass := func(to time.Time, what string) error {
		if err := w.jump(ctx, to); err != nil {
			return err
		}
		return w.rest(ctx, acts, after(what))
	}
	if err := pass(w.renewal.Add(4*time.Hour), "the last act"); err != nil {
		return err
	}
	// weir corrects lost items as it compares their hours, and the first invoice is still a draft.
	if w.losesSentUsage() {
		w.uncorrected = w.confirmed(ctx, w.renewal.Add(draftFor-time.Hour))         // the invoices show what that costs
		if err := w.rest(ctx, acts, after("the hours were compared")); err != nil { // a correction waits for the next cut
			return err
		}
	}
	end := w.renewal.Add(period)
	if err := pass(end.Add(-90*time.Second), "the period's last two minutes began"); err != nil {
		return err
	}
	return w.jump(ctx, end.Add(draftFor+time.Hour))
}

// confirmed waits until relays have confirmed all items. Meanwhile the clock runs fast, up to a limit: relays pause before they
// compare an hour again.
func (w *world) confirmed(ctx context.Context, limit time.Time) error {
	step := 2 * time.Second
	by := after("all was sent")
	// At the default pace, a round of these two seconds makes one request, if five minutes have passed on the clock. Larger
	// steps would only reach the limit before the rounds have asked about all series.
	if w.defaultPace {
		step = 30 * time.Second
		by.within *= 3
	}
	return w.everywhere(ctx, by, func(i int) error {
		err := w.lacks(ctx, i, unconfirmedSQL)
		if next := w.arena.Clock.Now().Add(step); err != nil && next.Before(limit) {
			return errors.Join(err, w.arena.Clock.Jump(next))
		}
		return err
	})
}
