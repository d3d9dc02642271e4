package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/script"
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
func (w *world) playUsageDay(ctx context.Context) error {
	w.journal.note("a bad day: %s, every %v, %d relays, order %s", usageGathers, w.plan.Every, w.plan.Relays, w.plan.Order)
	if err := w.atWork(ctx, w.relays...); err != nil {
		return fmt.Errorf("before the faults: %w", err)
	}
	stopGauges := w.watchGauges(ctx)
	defer stopGauges()
	commits := usageCommits{}
	stopTraffic := w.usageTraffic(ctx, commits)
	if err := errors.Join(w.delayUsage(ctx), stopTraffic()); err != nil {
		return fmt.Errorf("%s: %w", usageGathers, err)
	}
	w.journal.note("the faults are over")
	if err := w.awaitUsage(ctx, afterFailedCalls+w.plan.Every+promptly); err != nil {
		return fmt.Errorf("after the faults: %w", err)
	}
	stopGauges()

	items, err := w.finalRows(ctx)
	if err != nil {
		return err
	}
	journeys, err := w.usageJourneys(items, commits)
	if err != nil {
		return fmt.Errorf("usage: %w", err)
	}
	w.checkLag(journeys)
	w.checkLogs()
	w.checkStop(ctx)
	return nil
}

// usageTraffic commits ten rows a second, and adds them to commits, until stop is called.
func (w *world) usageTraffic(ctx context.Context, commits usageCommits) (stop func() error) {
	const insertSQL = `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ($1, $2, 1)`
	n := -1
	return script.Repeat(ctx, 100*time.Millisecond, 100*time.Millisecond, func() error {
		n++
		customer := fmt.Sprint("cus_regular_", n%regulars)
		began := time.Now()
		_, err := w.app.Load().Exec(ctx, insertSQL, customer, meters[0])
		commits[customer] = append(commits[customer], commitTime{began: began, ended: time.Now()})
		return err
	})
}

// delayUsage lets the oldest usage wait as it should, then as rows, then in windows, and then in items that are younger than it.
func (w *world) delayUsage(ctx context.Context) error {
	// A lag that is left out shows once it exceeds the age that a report may have.
	noticeable := lagAge + w.plan.Every + 4*time.Second
	receiver := w.provider.receiver
	defer func() { receiver.behave(nil) }()
	fails := func() error {
		receiver.behave(func(r request) { r.refuse(http.StatusServiceUnavailable, "") })
		return nil
	}
	recovers := func() error {
		receiver.behave(nil)
		return w.awaitItems(ctx, afterFailedCalls)
	}
	oneItemEach := func() error { return w.checkOneItemEach(ctx) }
	return script.InTurn(
		w.letPass(ctx, "all is well", lagAge),
		w.withoutCounting(ctx, w.letPass(ctx, "nothing is counted", noticeable)),
		w.letPass(ctx, "usage is counted again", w.plan.Every+promptly),
		fails,
		w.letPass(ctx, "the provider is down", noticeable),
		oneItemEach,
		w.withoutCounting(ctx, recovers, fails,
			w.letPass(ctx, "no item is open, and what has gathered stays in its windows", lagAge)),
		w.letPass(ctx, "what has gathered is in items, and the provider is down again", lagAge),
		oneItemEach,
	)
}

// letPass returns a step that notes what is the case, and waits by the stopwatch.
func (w *world) letPass(ctx context.Context, what string, d time.Duration) func() error {
	return func() error {
		w.journal.note("%s", what)
		began := time.Now()
		return wait.Until(ctx, tick, func() (bool, error) { return w.stopwatch.since(began) >= d, nil })
	}
}

// withoutCounting returns a step that runs others while the cursor is locked, as by a relay that is frozen in its pass.
func (w *world) withoutCounting(ctx context.Context, steps ...func() error) func() error {
	return func() error {
		return pgx.BeginFunc(ctx, w.db(), func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, `SELECT FROM weir.cursors FOR UPDATE`); err != nil {
				return err
			}
			return script.InTurn(steps...)
		})
	}
}

// awaitItems waits until no item is open.
func (w *world) awaitItems(ctx context.Context, most time.Duration) error {
	return w.awaitNone(ctx, most, func() error {
		return w.none(ctx, "items are open", `SELECT count(*) FROM weir.deliveries WHERE open`)
	})
}

// awaitUsage waits until all usage is in items, and no item is open.
func (w *world) awaitUsage(ctx context.Context, most time.Duration) error {
	began := time.Now()
	if err := w.awaitNone(ctx, most, func() error { return w.usageLeft(ctx) }); err != nil {
		return err
	}
	return w.awaitItems(ctx, most-w.stopwatch.since(began))
}

// awaitNone is within by the stopwatch.
func (w *world) awaitNone(ctx context.Context, most time.Duration, left func() error) error {
	if err := script.Insist(ctx, tick, w.stopwatch.past(time.Now(), most), left); err != nil {
		return fmt.Errorf("after %v, %w", most, err)
	}
	return nil
}
