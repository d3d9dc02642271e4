package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

// usageGathers is a bad day with raw usage of a meter whose every is under a minute. The oldest usage waits in turn at each
// place on its way, for longer than a relay needs to notice. So it takes long, and only one seed of a cycle has it.
const usageGathers = "usage-gathers"

// drawUsageDay returns the plan of that day, or nil if the seed has none.
func drawUsageDay(seed uint64, at time.Time, o Options) *Plan {
	isDealt := len(o.Strikes) == 0 && seed%cycle == cycle/2
	if !isDealt && !slices.Contains(o.Strikes, usageGathers) {
		return nil
	}
	r := rand.New(rand.NewPCG(seed, 0x6561726c79))
	return &Plan{
		Seed:   seed,
		At:     at,
		BadDay: &BadDay{Kind: usageGathers},
		Live:   true,
		Relays: pick(r, 1, 2),
		Order:  pick(r, machine.BestEffort, machine.PerKey),
		Every:  dealt(seed, time.Second, time.Second, 5*time.Second),
	}
}

// usageYAML returns the settings of the day's meter, or "" on another bad day.
func (p *Plan) usageYAML() string {
	if p.Every == 0 {
		return ""
	}
	return fmt.Sprintf("usage:\n  meters:\n    %s: {lane: stripe, every: %v}\n", meters[0], p.Every)
}

// usageCommits has the commits of each customer in order. Each has one row with the value 1.
type usageCommits map[string][]commitTime

// playUsageDay plays the faults, waits for the usage, and judges the lag that the relays have reported.
func (w *world) playUsageDay(ctx context.Context) {
	w.journal.note("a bad day: %s, every %v, %d relays, order %s", usageGathers, w.plan.Every, w.plan.Relays, w.plan.Order)
	if err := w.atWork(ctx, w.relays...); err != nil {
		w.fail("before the faults: %w", err)
		return
	}
	stopGauges := w.watchGauges(ctx)
	defer stopGauges()
	stopTraffic := w.usageTraffic(ctx)
	faultErr := w.delayUsage(ctx)
	commits, trafficErr := stopTraffic()
	if err := errors.Join(faultErr, trafficErr); err != nil {
		w.fail("%s: %w", usageGathers, err)
		return
	}
	w.journal.note("the faults are over")

	if err := w.awaitUsage(ctx, afterFailedCalls+w.plan.Every+promptly); err != nil {
		w.fail("after the faults: %w", err)
		return
	}
	stopGauges()
	if !w.readHistory(ctx) {
		return
	}
	journeys, err := w.usageJourneys(ctx, commits)
	if err != nil {
		w.fail("usage: %w", err)
		return
	}
	w.checkLag(journeys)
	w.checkLogs()
	w.checkStop(ctx)
}

// usageTraffic commits ten rows a second until stop is called.
func (w *world) usageTraffic(ctx context.Context) (stop func() (usageCommits, error)) {
	const insertSQL = `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ($1, $2, 1)`
	pauses, end := context.WithCancel(ctx) // a cancelled commit would have an unknown outcome
	commits := usageCommits{}
	var producer sync.WaitGroup
	var err error
	producer.Go(func() {
		for n := 0; err == nil && wait.For(pauses, 100*time.Millisecond) == nil; n++ {
			customer := fmt.Sprint("cus_regular_", n%regulars)
			began := time.Now()
			_, err = w.app.Load().Exec(ctx, insertSQL, customer, meters[0])
			commits[customer] = append(commits[customer], commitTime{began: began, ended: time.Now()})
		}
	})
	return func() (usageCommits, error) {
		end()
		producer.Wait()
		return commits, err
	}
}

// delayUsage lets the oldest usage wait as it should, then as rows, then in windows, and then in items that are younger than it.
func (w *world) delayUsage(ctx context.Context) error {
	// A lag that is left out shows once it exceeds the age that a report may have.
	noticeable := lagAge + w.plan.Every + 4*time.Second
	if err := w.letPass(ctx, "all is well", lagAge); err != nil {
		return err
	}
	err := w.withoutCounting(ctx, func() error { return w.letPass(ctx, "nothing is counted", noticeable) })
	if err != nil {
		return err
	}
	if err := w.letPass(ctx, "usage is counted again", w.plan.Every+promptly); err != nil {
		return err
	}

	down := func(r request) { r.refuse(http.StatusServiceUnavailable, "") }
	recovers := w.provider.receiver.behave(down)
	defer recovers()
	if err := w.letPass(ctx, "the provider is down", noticeable); err != nil {
		return err
	}
	if err := w.checkOneItemEach(ctx); err != nil {
		return err
	}
	err = w.withoutCounting(ctx, func() error {
		recovers()
		if err := w.awaitItems(ctx, afterFailedCalls); err != nil {
			return err
		}
		w.provider.receiver.behave(down)
		return w.letPass(ctx, "no item is open, and what has gathered stays in its windows", lagAge)
	})
	if err != nil {
		return err
	}
	if err := w.letPass(ctx, "what has gathered is in items, and the provider is down again", lagAge); err != nil {
		return err
	}
	return w.checkOneItemEach(ctx)
}

// letPass notes what is the case, and waits by the stopwatch.
func (w *world) letPass(ctx context.Context, what string, d time.Duration) error {
	w.journal.note("%s", what)
	began := time.Now()
	return wait.Until(ctx, tick, func() (bool, error) { return w.stopwatch.since(began) >= d, nil })
}

// withoutCounting runs f while the cursor is locked, as by a relay that is frozen in its pass.
func (w *world) withoutCounting(ctx context.Context, f func() error) error {
	tx, err := w.db().Begin(ctx)
	if err != nil {
		return err
	}
	defer tx.Rollback(ctx) //nolint:errcheck // if the lock stayed, the usage wouldn't arrive
	if _, err := tx.Exec(ctx, `SELECT FROM weir.cursors FOR UPDATE`); err != nil {
		return err
	}
	return f()
}

// awaitItems waits until no item is open.
func (w *world) awaitItems(ctx context.Context, most time.Duration) error {
	return w.awaitNone(ctx, most, func() string {
		var open int
		err := w.db().QueryRow(ctx, `SELECT count(*) FROM weir.deliveries WHERE open`).Scan(&open)
		if err != nil || open > 0 {
			return fmt.Sprintf("%d items are open (%v)", open, err)
		}
		return ""
	})
}

// awaitUsage waits until all usage is in items, and no item is open.
func (w *world) awaitUsage(ctx context.Context, most time.Duration) error {
	began := time.Now()
	if err := w.awaitNone(ctx, most, func() string { return w.usageLeft(ctx) }); err != nil {
		return err
	}
	return w.awaitItems(ctx, most-w.stopwatch.since(began))
}

// awaitNone waits until left returns "". If that takes too long by the stopwatch, its text is the error.
func (w *world) awaitNone(ctx context.Context, most time.Duration, left func() string) error {
	began := time.Now()
	return wait.Until(ctx, tick, func() (bool, error) {
		isLate := w.stopwatch.since(began) > most
		what := left()
		if what != "" && isLate {
			return false, fmt.Errorf("after %v, %s", most, what)
		}
		return what == "", nil
	})
}
