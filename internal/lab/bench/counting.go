package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/script"
)

// usageRig is what the benchmark of usage measures on: a rig that knows how many rows of raw usage it has inserted.
type usageRig struct {
	*rig
	inserted atomic.Int64
}

// usageRelay counts once a second. Of its meters, only series bills its windows during a run.
var usageRelay = measure.RelaySettings{Lane: nullLane, Usage: `
  meters:
    requests: {lane: bench, grace: 720h}
    probe: {lane: bench, grace: 720h}
    series: {lane: bench, grace: 1ms}`}

// counted waits until a relay has counted all usage. It asks in a way that reads only the index, whatever the planner
// expects: a scan of the rows would take its time from what is measured.
func (r *usageRig) counted(ctx context.Context, relay *process.Relay) error {
	return relay.AwaitTrue(ctx, r.Pool, `
SELECT coalesce((SELECT xact FROM weir.usage ORDER BY xact DESC LIMIT 1) < pg_snapshot_xmax(snapshot), true)
   AND (SELECT count(*) FROM pg_snapshot_xip(snapshot) id
         WHERE id = (SELECT xact FROM weir.usage WHERE xact >= id ORDER BY xact LIMIT 1)) = 0
  FROM weir.cursors
 WHERE source = 'usage'`)
}

// proved waits until the partitions that earlier turns have filled are proved to be counted. It removes none.
func (r *usageRig) proved(ctx context.Context, relay *process.Relay) error {
	return relay.Await(ctx, func() (done bool, err error) {
		err = r.Pool.QueryRow(ctx, `
SELECT weir.trim_usage('1000 years') IS NOT NULL
   AND NOT EXISTS (SELECT FROM weir.usage_partitions p, weir.cursors c
                    WHERE c.source = 'usage' AND p.hi <= pg_snapshot_xmin(c.snapshot) AND p.newest IS NULL AND p.drift IS NULL)`).Scan(&done)
		if locks.IsLocked(err) { // by a long cut
			return false, nil
		}
		return done, err
	})
}

// whileCounting runs f while a relay has nothing to count but what f inserts. The relay's slot is new, so it doesn't
// read the log of earlier turns.
func (r *usageRig) whileCounting(ctx context.Context, settings measure.RelaySettings, f func(*process.Relay) error) (err error) {
	if err := r.DropSlot(ctx); err != nil {
		return err
	}
	relay, err := r.Start(ctx, settings)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()
	if err := r.counted(ctx, relay); err != nil {
		return err
	}
	if err := r.proved(ctx, relay); err != nil {
		return err
	}
	if err := f(relay); err != nil {
		return err
	}
	return r.counted(ctx, relay)
}

// probing runs f, and meanwhile commits a row for a tenant of its own every 20 ms: the commit time of that tenant's
// window says when the row was counted. The tenants' names begin with name.
func (r *usageRig) probing(ctx context.Context, name string, f func() error) error {
	const pause = 20 * time.Millisecond
	stop := script.Repeat(ctx, pause, pause, func() error {
		tenant := fmt.Sprint(r.Prefix, name, r.inserted.Add(1))
		return r.Exec(ctx, "insert usage", `INSERT INTO weir.usage (tenant_key, meter) VALUES ($1, 'probe')`, tenant)
	})
	return errors.Join(f(), stop())
}

// lag returns how long the probes of a name took from their commit to that of the cut that counted them.
func (r *usageRig) lag(ctx context.Context, name string) (measure.Distribution, error) {
	lags, err := fetch.Values[time.Duration](ctx, r.Pool, "read commit times", `
SELECT pg_xact_commit_timestamp(w.xmin) - pg_xact_commit_timestamp(u.xmin)
  FROM weir.usage u
  JOIN weir.windows w USING (tenant_key, meter)
 WHERE u.meter = 'probe' AND starts_with(tenant_key, $1)`, r.Prefix+name)
	var h measure.Histogram
	for _, lag := range lags {
		h.Add(lag)
	}
	return h.Summary(), err
}

// billSeries inserts usage of n tenants whose windows are over, and returns the most memory that a relay needs to count
// and bill it.
func (r *usageRig) billSeries(ctx context.Context, n int) (memory int64, err error) {
	r.Step(fmt.Sprintf("billing %d series at once", n))
	err = r.whileCounting(ctx, usageRelay, func(relay *process.Relay) error {
		_, err := r.Pool.Exec(ctx, `
INSERT INTO weir.usage (tenant_key, meter, at)
SELECT 'series ' || i, 'series', now() - interval '2 hours' FROM generate_series(1, $1) i`, n)
		if err != nil {
			return fmt.Errorf("insert usage: %w", err)
		}
		r.inserted.Add(int64(n))
		if err := r.drained(ctx, relay, n); err != nil {
			return err
		}
		cost, err := relay.Cost()
		memory = cost.MaxRSS
		return err
	})
	return memory, err
}

// audit returns how many rows the windows contain, and the meters whose windows differ from their rows.
func (r *usageRig) audit(ctx context.Context) (counted int64, drifts []string, err error) {
	r.Step("comparing the windows with the rows")
	err = r.Pool.QueryRow(ctx, `
SELECT coalesce(sum(w.rows), 0)::bigint,
       coalesce(array_agg(meter) FILTER (WHERE (u.rows, u.value) IS DISTINCT FROM (w.rows, w.value)), '{}')
  FROM (SELECT meter, count(*)::numeric AS rows, sum(value) AS value FROM weir.usage GROUP BY 1) u
  FULL JOIN (SELECT meter, sum(rows) AS rows, sum(value) AS value FROM weir.windows GROUP BY 1) w USING (meter)`).Scan(&counted, &drifts)
	return counted, drifts, fetch.Wrap("compare the windows with the rows", err)
}
