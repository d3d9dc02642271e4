package demo

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/usage"
)

const (
	// promptMeter has the setting every: 1s, so its usage is sent as soon as it is counted.
	promptMeter = "seconds_of_video"
	// promptEvents is how many events are timed.
	promptEvents = 10
	// promptPause comes before each, so that it is a single event and no part of a load.
	promptPause = 300 * time.Millisecond
)

// timeUsage records one event after the other, and measures the time from before each commit until the sandbox has billed
// the event. Each has a customer of its own, since one customer's usage is sent at most once a second. No time is too
// long: that depends on the machine.
func (d *Demo) timeUsage(ctx context.Context) (Latency, error) {
	d.step("single events, for a meter with every: 1s")
	var waits []time.Duration
	for i := range promptEvents {
		if err := wait.For(ctx, promptPause); err != nil {
			return Latency{}, err
		}
		event := usage.Event{TenantKey: fmt.Sprint("cus_DemoPrompt", i), Meter: promptMeter, Value: "1"}
		billedBefore := d.stripe.Totals().Billed
		var committing time.Time
		err := pgx.BeginFunc(ctx, d.pool, func(tx pgx.Tx) error {
			err := record(ctx, tx, event)
			committing = time.Now()
			return err
		})
		if err != nil {
			return Latency{}, fmt.Errorf("record usage: %w", err)
		}
		err = d.relay.Await(ctx, func() (bool, error) { return d.stripe.Totals().Billed > billedBefore, nil })
		if err != nil {
			return Latency{}, fmt.Errorf("wait for the event: %w", err)
		}
		waits = append(waits, time.Since(committing))
	}
	return distribution(waits), nil
}
