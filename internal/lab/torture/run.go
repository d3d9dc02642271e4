package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/machine"
)

// Run runs one seed: it plays the faults and then a bad day, and checks the results. Its error lists everything that is
// wrong, and names the folders with the evidence.
func (a *Arena) Run(ctx context.Context, seed uint64) error {
	var err error
	if !a.options.onlyBadDays() {
		err = a.run(ctx, draw(seed, yesterday(), a.options))
	}
	if badDay := drawBadDay(seed, yesterday(), a.options); badDay != nil {
		err = errors.Join(err, a.runBadDay(ctx, badDay))
	}
	if stall := drawTableStall(seed, yesterday(), a.options); stall != nil && err == nil { // it takes the bad day's folder
		err = a.run(ctx, stall)
	}
	if usage := drawUsageDay(seed, yesterday(), a.options); usage != nil && err == nil { // so does this one
		err = a.run(ctx, usage)
	}
	return err
}

// RunBlow is Run for a seed of make chaos, which needs servers of its own. Options.Strikes doesn't apply, and Patience
// defaults to 15 seconds.
func RunBlow(ctx context.Context, seed uint64, o Options) error {
	p := drawBlow(seed, o)
	o.blows, o.Patience = true, cmp.Or(o.Patience, 15*time.Second)
	a, err := openIn(ctx, o, "", p.Days)
	if err != nil {
		return fmt.Errorf("seed %d: set up: %w", seed, err)
	}
	return errors.Join(a.run(ctx, p), a.Close())
}

// shownFaults limits the findings in an error.
const shownFaults = 6

// yesterday returns the time of the usage. It is the same all day, since a payload must not change when it is enqueued
// again, and in an hour whose sum is final at the provider.
func yesterday() time.Time { return time.Now().UTC().Truncate(24 * time.Hour).Add(-24 * time.Hour) }

func (a *Arena) run(ctx context.Context, p *Plan) error {
	w, err := a.newWorld(ctx, p)
	if err != nil {
		return fmt.Errorf("seed %d: set up: %w", p.Seed, err)
	}
	w.play(ctx)
	faults := w.close(ctx)
	if faults == nil && !a.options.Keep {
		return os.RemoveAll(w.dir)
	}
	if err := w.report(); err != nil {
		faults = append(faults, err)
	}
	if faults == nil {
		return nil
	}
	if more := len(faults) - shownFaults; more > 0 {
		faults = append(faults[:shownFaults], fmt.Errorf("and %d more, in faults.txt", more))
	}
	return fmt.Errorf("seed %d: %w\nevidence: %s", p.Seed, errors.Join(faults...), w.dir)
}

func (a *Arena) newWorld(ctx context.Context, p *Plan) (_ *world, err error) {
	w := &world{arena: a, plan: p, database: fmt.Sprintf("seed_%d", p.Seed), truth: newTruth(), journal: newJournal()}
	defer func() {
		if err != nil {
			w.close(ctx)
		}
	}()
	w.dir = filepath.Join(a.options.Dir, fmt.Sprintf("seed-%d", p.Seed))
	if p.BadDay != nil {
		w.dir += "-bad-day"
		w.database += "_bad_day"
	}
	if err := os.RemoveAll(w.dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(w.dir, 0o755); err != nil {
		return nil, err
	}
	if err := a.database(ctx, w.database); err != nil {
		return nil, err
	}
	if p.Blow != "" {
		if w.front, err = proxy.New(address(a.cluster)); err != nil {
			return nil, err
		}
		w.cleanup.DeferFunc(w.front.Close)
	}
	if err := w.connect(ctx); err != nil {
		return nil, err
	}
	if p.Pooler != "" {
		w.pooler, err = postgres.StartPooler(ctx, postgres.PoolerOptions{
			Server: w.server(), Mode: p.Pooler, Users: map[string]string{relayRole: stage.Password},
			// After a server was down, the pooler pauses for 15 s.
			Settings: map[string]string{"server_login_retry": "0.2"},
		})
		switch {
		case err == nil:
			w.cleanup.Defer(w.pooler.Stop)
		case errors.Is(err, postgres.ErrNoPooler) && p.Blow == "":
			w.journal.note("without a pooler: %v", err)
		default:
			return nil, err
		}
	}
	// This database is the original, not a copy of the template.
	if _, err := w.db().Exec(ctx, `
UPDATE weir.home SET history = regexp_replace(history, '[0-9]+$', oid::text) FROM pg_database WHERE datname = current_database()`); err != nil {
		return nil, err
	}
	if p.Snapshot {
		// These are the ids of a table that is in use. Lanes keep no bookmarks among the first few hundred.
		if _, err := w.db().Exec(ctx, `SELECT setval('weir.outbox_id_seq', 1000)`); err != nil {
			return nil, err
		}
	}
	if p.Blow == "" {
		if w.history, err = newHistory(ctx, w); err != nil {
			return nil, err
		}
	}
	w.provider = newProvider(p, a.calendar.now)
	w.cleanup.DeferFunc(w.provider.close)
	for i := range p.Relays {
		r, err := w.newRelay(i, w.database)
		if err != nil {
			return nil, err
		}
		w.relays = append(w.relays, r)
	}
	return w, w.newOperator()
}

// play runs the plan, and checks the result.
func (w *world) play(ctx context.Context) {
	ctx, cancel := context.WithTimeoutCause(ctx, 5*time.Minute, fmt.Errorf("the run took more than 5 minutes"))
	defer cancel()
	if err := each(w.relays, (*relay).start); err != nil {
		w.fail("start: %w", err)
		return
	}
	if w.plan.Blow != "" {
		w.playBlow(ctx)
		return
	}
	defer w.startStopwatch(ctx)() //nolint:errcheck // it has none
	switch {
	case w.plan.Every > 0:
		w.failIf(w.playUsageDay(ctx))
	case w.plan.BadDay != nil:
		w.failIf(w.playBadDay(ctx))
	default:
		w.failIf(w.playFaults(ctx))
	}
}

// playFaults plays the first part of a seed.
func (w *world) playFaults(ctx context.Context) error {
	if t := w.plan.Trial; t.Kind != "" {
		if err := w.try(ctx); err != nil {
			_, unread := w.finalRows(ctx) // for the evidence
			return errors.Join(fmt.Errorf("trial %s (busy: %t): %w", t.Kind, t.Busy, err), unread)
		}
	}
	if w.scene == nil && len(slices.Concat(w.plan.Tracks...)) == 0 {
		// Only the producers' items test the wakes here. If they came before the stream, its first sweep would find all.
		if err := w.atWork(ctx, w.relays...); err != nil {
			return harness(err)
		}
	}
	w.faultsBegan = time.Now()
	w.turnMoody()
	watching, stopWatching := context.WithCancel(ctx)
	var watch, acts sync.WaitGroup
	watch.Go(func() { w.watch(watching) })
	if w.plan.Order == machine.StopTheLine {
		watch.Go(func() { w.steward(watching) })
	}
	if w.plan.Snapshot {
		watch.Go(func() { w.keepSnapshot(watching) })
	}
	if w.scene != nil {
		acts.Go(func() { w.failIf(harness(w.scene(ctx))) })
	}
	for i, line := range w.plan.Producers {
		acts.Go(func() {
			if err := w.produce(ctx, line); err != nil {
				w.fail("producer %d: %w", i, err)
			}
			w.journal.note("producer %d is done", i)
		})
	}
	for producer := range uint64(2) {
		acts.Go(func() {
			if err := w.meterUsage(ctx, producer, 60); err != nil {
				w.fail("producer of usage %d: %w", producer, err)
			}
		})
	}
	for _, track := range w.plan.Tracks {
		acts.Go(func() { w.strikes(ctx, track) })
	}
	acts.Wait()
	w.settle(ctx)
	stopWatching()
	watch.Wait()
	return w.check(ctx)
}

// turnMoody begins the provider's constant faults.
func (w *world) turnMoody() {
	for _, mood := range w.plan.Moods {
		w.journal.note("the provider: %s, probability %v", mood.Name, mood.Match.Probability)
	}
	// The first rule that matches applies. No mood may bill an item that its customer's failures then keep open.
	w.addFaults(slices.Concat(w.plan.poison(), w.plan.Moods))
}

func (w *world) close(ctx context.Context) []error {
	w.failIf(harness(w.cleanup.Close()))
	if w.front == nil { // otherwise the database goes with its server
		w.failIf(fetch.Wrap("drop the database", w.drop(ctx)))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.faults
}

func (w *world) drop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()
	var err error
	for range 20 {
		err = w.arena.admin(ctx,
			"ALTER DATABASE "+w.database+" ALLOW_CONNECTIONS false",
			"SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE database = '"+w.database+"' AND active",
			"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = '"+w.database+"'",
			"DROP DATABASE "+w.database+" WITH (FORCE)")
		if err == nil || wait.For(ctx, 100*time.Millisecond) != nil {
			break
		}
	}
	return err
}

// try plays the plan's trial. Its error is a finding.
func (w *world) try(ctx context.Context) (err error) {
	t := w.plan.Trial
	if err := w.atWork(ctx, w.relays...); err != nil {
		return err
	}
	play := map[string]func(context.Context) error{
		failingCustomers: w.failingCustomers, refusedOutcome: w.refusedOutcome, unseenOriginal: w.unseenOriginal,
		rollingDeploy: w.rollingDeploy, nullStandby: w.nullStandby,
	}[t.Kind]
	if t.Busy {
		first := w.aimAt("cus_steady", 4, 20)
		if err := w.delivers(ctx, first); err != nil {
			return err
		}
		stop := w.flow(ctx)
		defer func() { err = errors.Join(err, stop()) }()
	}
	w.journal.note("trial: %+v", t)
	defer w.journal.note("the trial is over")
	return play(ctx)
}
