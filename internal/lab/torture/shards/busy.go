package shards

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// In some seeds, sums and counts are sent every second. Busy tenants then fill the failover's hour with hundreds of items,
// and go on writing while commits are lost.

// Busy tenants write in steps, and each step is sent before the next, so a slow machine loses as many items as a fast one.
// Step 0 is the first of the failover's act.
const (
	busyTenants = 3
	stepsBefore = 200
	stepsLost   = 3
	stepsAfter  = 5
	stepPause   = 1400 * time.Millisecond // by the clock
)

// drawBusyTenant draws a tenant that stays on the server that fails. The last one's usage ends with the lost commits.
func (p *plan) drawBusyTenant(d dice, i int) *tenant {
	t := &tenant{key: fmt.Sprint("cus_busy", i), renews: p.renewal, home: p.failover.server, busy: true}
	t.customer = t.key
	meter := []string{sum, count}[i%2]
	end := stepsLost + stepsAfter
	if i == busyTenants-1 {
		end = stepsLost
	}
	for step := -stepsBefore; step < end; step++ {
		when := moment{p.failover.act, time.Duration(step) * stepPause}
		for range 1 + d.IntN(2) {
			t.writes = append(t.writes, &write{
				moment: when, id: fmt.Sprint(t.key, "/", len(t.writes)), database: t.home, meter: meter,
				at: p.begins(when.act).Add(when.after), value: 1 + d.Int64N(60), region: pick(d, "eu", "us"),
			})
		}
	}
	return t
}

const unsentSQL = behindSQL + `
 UNION ALL
SELECT format('%s has unsent usage', tenant_key) FROM weir.windows WHERE tenant_key LIKE 'cus_busy%' AND total <> emitted`

// busySteps commits the busy tenants' writes from one step up to another, if the seed has such tenants.
func (w *world) busySteps(ctx context.Context, from, to int) error {
	for step := from; step < to && w.failover.loses == earlyItems; step++ {
		if err := w.busyStep(ctx, time.Duration(step)*stepPause); err != nil {
			return fmt.Errorf("step %d of the busy tenants: %w", step, err)
		}
	}
	return nil
}

func (w *world) busyStep(ctx context.Context, after time.Duration) error {
	if at := w.begins(w.failover.act).Add(after); at.After(w.arena.Clock.Now()) {
		if err := w.arena.Clock.Jump(at); err != nil {
			return err
		}
	}
	for _, t := range w.tenants {
		for _, r := range t.writes {
			if !t.busy || r.after != after {
				continue
			}
			if err := w.produce(ctx, t, r); err != nil {
				return err
			}
		}
	}
	return insist(ctx, glance/2, func() error { return w.lacks(ctx, w.failover.server, unsentSQL, w.arena.Clock.Now()) })
}

// notPast returns a time, or the clock's if a slow machine has let that pass it.
func (w *world) notPast(t time.Time) time.Time {
	return slices.MaxFunc([]time.Time{t, w.arena.Clock.Now()}, time.Time.Compare)
}

// countBusiestHour notes the most items that a customer has on a meter in one hour.
func (w *world) countBusiestHour(ctx context.Context) error {
	return w.pools[w.failover.server].QueryRow(ctx, `
SELECT coalesce(max(items), 0)
  FROM (SELECT count(*) AS items
          FROM weir.items
         GROUP BY payload -> 'customer', payload -> 'meter', left(payload ->> 'timestamp', 13)) hours`).Scan(&w.result.Busiest)
}
