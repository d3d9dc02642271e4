package shards

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// In some seeds, sums and counts are sent every second. Busy tenants then fill the failover's hour with hundreds of items,
// and go on writing while commits are lost.

const (
	busyTenants = 3
	rushItems   = 200                     // of each busy series, before the failover's act
	rushPause   = 1400 * time.Millisecond // between them, by the clock
	busySpan    = 8 * time.Second         // how long busy tenants write in that act
	busyPause   = 250 * time.Millisecond  // between their writes
)

// drawBusyTenant draws a tenant that stays on the server that fails. The last one's usage ends while commits are lost.
func (p *plan) drawBusyTenant(d dice, i int) *tenant {
	t := &tenant{key: fmt.Sprint("cus_busy", i), renews: p.renewal, home: p.failover.server, busy: true}
	t.customer = t.key
	regions := []string{"eu", "us"}[:1+i%2]
	use := func(after time.Duration) {
		for _, region := range regions {
			t.writes = append(t.writes, &write{
				moment: moment{p.failover.act, after}, id: fmt.Sprint(t.key, "/", len(t.writes)), database: t.home,
				meter: []string{sum, count}[i%2], at: p.begins(p.failover.act).Add(after), value: 1 + d.Int64N(60), region: region,
			})
		}
	}
	for after := -rushItems * rushPause; after < 0; after += rushPause {
		use(after)
	}
	until := busySpan
	if i == busyTenants-1 {
		until = p.failover.after - time.Second
	}
	for after := time.Duration(0); after < until; after += busyPause {
		use(after)
	}
	return t
}

// inRush reports whether a write comes before its act begins.
func (r *write) inRush() bool { return r.after < 0 }

const unsentSQL = behindSQL + `
 UNION ALL
SELECT format('%s has unsent usage', tenant_key) FROM weir.windows WHERE tenant_key LIKE 'cus_busy%' AND total <> emitted`

// rush commits the writes before the failover's act. The clock jumps to the next ones as soon as they are sent.
func (w *world) rush(ctx context.Context) error {
	database := w.failover.server
	for after := -rushItems * rushPause; after < 0; after += rushPause {
		if err := w.arena.clock.Jump(w.notPast(w.begins(w.failover.act).Add(after))); err != nil {
			return err
		}
		for _, t := range w.tenants {
			for _, r := range t.writes {
				if r.after != after {
					continue
				}
				if err := w.produce(ctx, t, r); err != nil {
					return err
				}
			}
		}
		err := insist(ctx, 30*time.Millisecond, func() error { return w.lacks(ctx, database, unsentSQL, w.arena.clock.Now()) })
		if err != nil {
			return fmt.Errorf("%s before the failover: %w", stuck, err)
		}
	}
	return nil
}

// notPast returns a time, or the clock's if a slow machine has let that pass it.
func (w *world) notPast(t time.Time) time.Time {
	return slices.MaxFunc([]time.Time{t, w.arena.clock.Now()}, time.Time.Compare)
}

// countBusiestHour notes the most items that a customer has on a meter in one hour.
func (w *world) countBusiestHour(ctx context.Context) error {
	return w.pools[w.failover.server].QueryRow(ctx, `
SELECT coalesce(max(items), 0)
  FROM (SELECT count(*) AS items
          FROM weir.outbox
         GROUP BY payload -> 'customer', payload -> 'meter', left(payload ->> 'timestamp', 13)) hours`).Scan(&w.result.Busiest)
}
