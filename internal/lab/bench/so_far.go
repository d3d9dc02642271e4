package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
)

// SoFar is how long weir.usage_so_far takes for a tenant with 30 days of hourly windows, beside producers and a relay.
type SoFar struct {
	Rate float64              `json:"rows_per_second"` // of the producers
	Call measure.Distribution `json:"call"`            // as the client sees it
}

// soFarRates are the producers' rates. The goal is for the first.
var soFarRates = []float64{1_000, 10_000, 50_000}

// monthSQL gives the first $1 of the producers' tenants a period that began 30 days ago, with a row in each hour, and $2
// other tenants a row.
const monthSQL = `
WITH asked AS (
    SELECT 'cus_' || lpad(i::text, 3, '0') AS tenant_key FROM generate_series(0, $1::int - 1) i
), edges AS (
    INSERT INTO weir.edges (tenant_key, at)
    SELECT tenant_key, date_trunc('hour', now()) + h * interval '1 hour' FROM asked, unnest('{-720,48}'::int[]) h
        ON CONFLICT DO NOTHING
)
INSERT INTO weir.usage (tenant_key, meter, at)
SELECT tenant_key, 'requests', now() - h * interval '1 hour' FROM generate_series(0, 719) h, asked
 UNION ALL
SELECT 'other ' || i, 'requests', now() FROM generate_series(1, $2::int) i`

// soFar measures the usage so far among so many series, for d at each rate. One tenant in a thousand is asked for.
func (r *usageRig) soFar(ctx context.Context, series int, d time.Duration) (all []SoFar, err error) {
	r.Step(fmt.Sprintf("asking for the usage so far among %d series", series))
	asked := min(max(series/1000, 1), customers)
	tag, err := r.Pool.Exec(ctx, monthSQL, asked, series)
	if err != nil {
		return nil, fmt.Errorf("insert usage: %w", err)
	}
	r.inserted.Add(tag.RowsAffected())
	err = r.whileCounting(ctx, usageRelay, func(relay *process.Relay) error {
		// The past month's items are sent all at once.
		err := relay.AwaitTrue(ctx, r.Pool, `
SELECT NOT EXISTS (SELECT FROM weir.windows WHERE next_at < now() + interval '10 seconds') AND NOT EXISTS (SELECT FROM weir.deliveries WHERE open)`)
		if err != nil {
			return err
		}
		for _, rate := range soFarRates {
			s, err := r.askBeside(ctx, asked, rate, d)
			if err != nil {
				return err
			}
			all = append(all, s)
		}
		return nil
	})
	return all, err
}

// askBeside asks for so many tenants in turn, a millisecond apart, while producers insert rows for d.
func (r *usageRig) askBeside(ctx context.Context, tenants int, rate float64, d time.Duration) (s SoFar, err error) {
	conn, err := r.Connect(ctx, nil)
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, conn.Close(context.WithoutCancel(ctx))) }()
	ask := func(i int) error {
		var total float64
		if err := conn.QueryRow(ctx, `SELECT total::float8 FROM weir.usage_so_far($1, 'requests')`, fmt.Sprintf("cus_%03d", i%tenants)).Scan(&total); err != nil {
			return fmt.Errorf("ask for the usage so far: %w", err)
		}
		if total < 720 {
			return fmt.Errorf("the usage so far is %v, but the tenant has 720 or more", total)
		}
		return nil
	}
	for i := range tenants { // a session plans its first call, and the windows get into the cache
		if err := ask(i); err != nil {
			return s, err
		}
	}
	asking, stop := context.WithCancel(ctx)
	defer stop()
	var producing errgroup.Group
	producing.Go(func() (err error) {
		defer stop()
		s.Rate, err = r.ingest(ctx, ways[0], d, rate)
		return err
	})
	var h measure.Histogram
	for i := 0; err == nil && (i == 0 || wait.For(asking, time.Millisecond) == nil); i++ {
		began := time.Now()
		err = ask(i)
		h.Add(time.Since(began))
	}
	err = errors.Join(err, producing.Wait())
	s.Call = h.Summary()
	return s, err
}
