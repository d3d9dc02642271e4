package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/trial/measure"
)

// CatchUp is how fast a relay counts a backlog, in rows a second.
type CatchUp struct {
	Rows int `json:"rows"`
	// GroupBy is what a bare GROUP BY over the same rows reaches, before and after weir has counted them.
	GroupBy float64 `json:"group_by"`
	Weir    float64 `json:"weir"`
	Ratio   float64 `json:"ratio"`
}

// catchUpUsage inserts a backlog, and starts a relay on it.
func (r *usageRig) catchUpUsage(ctx context.Context, rows int) (c CatchUp, err error) {
	r.Step(fmt.Sprintf("inserting %d rows that nobody counts", rows))
	c.Rows = rows
	if err := r.addBacklog(ctx, rows); err != nil {
		return c, err
	}
	before, err := r.groupAll(ctx)
	if err != nil {
		return c, err
	}
	r.Step("starting a relay with this backlog")
	if c.Weir, err = r.countBacklog(ctx, rows); err != nil {
		return c, err
	}
	after, err := r.groupAll(ctx)
	c.GroupBy = (before + after) / 2
	c.Ratio = measure.Ratio(c.Weir, c.GroupBy)
	return c, err
}

func (r *usageRig) groupAll(ctx context.Context) (float64, error) {
	r.Step("adding them up with a bare GROUP BY")
	return r.groupBy(ctx, "true")
}

// addBacklog commits a hundred rows at a time.
func (r *usageRig) addBacklog(ctx context.Context, rows int) error {
	conn, err := r.Connect(ctx, map[string]string{"synchronous_commit": "off"})
	if err != nil {
		return err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	_, err = conn.Exec(ctx, fmt.Sprintf(`
DO $$
BEGIN
    FOR n IN 0..%d BY 100 LOOP
        INSERT INTO weir.usage (tenant_key, meter, value)
        SELECT 'cus_' || lpad((i::bigint * 617 %% %d)::text, 3, '0'), 'requests', 0.25
          FROM generate_series(n, least(n + 99, %[1]d)) i;
        COMMIT;
    END LOOP;
END $$`, rows-1, customers))
	if err == nil {
		_, err = conn.Exec(ctx, `VACUUM (ANALYZE) weir.usage`)
	}
	if err != nil {
		return fmt.Errorf("insert a backlog of usage: %w", err)
	}
	r.inserted.Add(int64(rows))
	return nil
}

// groupBy returns how many rows a second one process adds up, of those that meet a condition.
func (r *usageRig) groupBy(ctx context.Context, condition string) (float64, error) {
	conn, err := r.Connect(ctx, map[string]string{"max_parallel_workers_per_gather": "0", "work_mem": "64MB"})
	if err != nil {
		return 0, err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	var rows float64
	began := time.Now()
	err = conn.QueryRow(ctx, `
SELECT sum(n)::float8, sum(total) -- the planner drops a sum that nobody reads
  FROM (SELECT tenant_key, meter, date_bin('1 hour', at, '2000-01-01Z'), count(*) AS n, sum(value) AS total
          FROM weir.usage
         WHERE `+condition+`
         GROUP BY 1, 2, 3) g`).Scan(&rows, nil)
	if err != nil {
		return 0, fmt.Errorf("add up the usage: %w", err)
	}
	return rows / time.Since(began).Seconds(), nil
}

// countBacklog returns how many rows a second a relay counts, from the beginning of its first cut to the commit of its
// last one. A relay writes its meters right before the first cut, if weir.meters differs.
func (r *usageRig) countBacklog(ctx context.Context, rows int) (rate float64, err error) {
	if err := r.Exec(ctx, "change the meter", `UPDATE weir.meters SET max_series = 1 WHERE meter = 'requests'`); err != nil {
		return 0, err
	}
	relay, err := r.Launch(ctx, usageRelay)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()
	if err := r.counted(ctx, relay); err != nil {
		return 0, err
	}
	seconds, err := fetch.Value[float64](ctx, r.Pool, "read how long the backlog took", `
SELECT extract(epoch FROM pg_xact_commit_timestamp(c.xmin) - pg_xact_commit_timestamp(m.xmin))::float8
  FROM weir.cursors c, weir.meters m
 WHERE c.source = 'usage' AND m.meter = 'requests'`)
	return measure.Ratio(float64(rows), seconds), err
}
