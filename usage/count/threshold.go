package count

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// This file enqueues an item for each step of weir.thresholds that a tenant's usage reaches. Triggers make the gauges due
// that may have reached one: see weir.note_gauges().

const (
	gaugesAtOnce = 250
	// gaugesFor is how long a cut works on gauges that are due for another reason than its own usage.
	gaugesFor = 250 * time.Millisecond
	// gaugeTries limits what a cut spends on finding the gauges whose items the database refuses. A try costs 1, and 10 more
	// for each second that it has taken.
	gaugeTries = 60
)

var crossSQL = statement("cross", variables{"gauges": "$1", "billing": billingTypes})

// crossPlanSQL has deferred constraints judge the windows' items now, and each later item at once.
const crossPlanSQL = `SET CONSTRAINTS ALL IMMEDIATE; SET LOCAL lock_timeout = '250ms'; SET LOCAL enable_hashjoin = on; SET LOCAL enable_sort = on`

const dueGaugesSQL = `
SELECT coalesce(array_agg(ctid::text), '{}')
  FROM (SELECT ctid FROM weir.gauges WHERE due_at <= CASE WHEN $1 THEN now() ELSE '-infinity' END ORDER BY due_at LIMIT $2 FOR UPDATE SKIP LOCKED) g`

const refusedGaugesSQL = `UPDATE weir.gauges SET room = NULL, due_at = now() + interval '1 minute', problem = $2 WHERE ctid = ANY ($1::text[]::tid[])`

const nextGaugeSQL = `SELECT (SELECT greatest(due_at, now()) FROM weir.gauges WHERE due_at IS NOT NULL ORDER BY due_at LIMIT 1)`

// crossing is the work of one cut on its gauges.
type crossing struct {
	tx    pgx.Tx
	items int
	spent int        // of gaugeTries
	left  bool       // gaugesFor has run out
	next  *time.Time // when a gauge is due; nil: none is
}

// cross compares the gauges that are due with their thresholds. One whose item the database refuses says why, and is tried
// again in a minute.
func cross(ctx context.Context, tx pgx.Tx) (c crossing, err error) {
	c.tx = tx
	for began, first := time.Now(), true; c.spent < gaugeTries; first = false {
		var gauges []string
		c.left = time.Since(began) > gaugesFor
		if err := tx.QueryRow(ctx, dueGaugesSQL, !c.left, gaugesAtOnce).Scan(&gauges); err != nil {
			return c, err
		}
		if len(gauges) == 0 {
			break
		}
		if first {
			if _, err := tx.Exec(ctx, crossPlanSQL); err != nil {
				return c, err
			}
		}
		// If the tries run out, other gauges share a refused one's wait the next time.
		rand.Shuffle(len(gauges), func(i, j int) { gauges[i], gauges[j] = gauges[j], gauges[i] })
		if err := c.compare(ctx, gauges); err != nil {
			return c, err
		}
	}
	err = tx.QueryRow(ctx, nextGaugeSQL).Scan(&c.next)
	return c, err
}

// compare halves the gauges until those are alone for which cross.sql fails.
func (c *crossing) compare(ctx context.Context, gauges []string) error {
	var items int
	began := time.Now()
	err := pgx.BeginFunc(ctx, c.tx, func(tx pgx.Tx) error {
		var skipped bool
		err := tx.QueryRow(ctx, crossSQL, gauges).Scan(&items, &skipped)
		if err == nil && skipped {
			return errSkipped
		}
		return err
	})
	if err == nil {
		c.items += items
	}
	cause := refusal(err)
	if cause == "" {
		return err
	}
	if c.spent += 1 + int(time.Since(began)/(100*time.Millisecond)); len(gauges) == 1 || c.spent >= gaugeTries {
		_, err := c.tx.Exec(ctx, refusedGaugesSQL, gauges, cause)
		return err
	}
	if err := c.compare(ctx, gauges[:len(gauges)/2]); err != nil {
		return err
	}
	return c.compare(ctx, gauges[len(gauges)/2:])
}

// Threshold is the rows of weir.thresholds for one meter and lane.
type Threshold struct {
	Meter, Lane string
	Rows        int64
	Known       bool   // weir.meters has the meter
	Type        string // of the lane, as the latest relay that has it says; "" if none has
}

const thresholdsSQL = `
SELECT meter, exporter, count(*), EXISTS (SELECT FROM weir.meters m WHERE m.meter = t.meter),
       coalesce((SELECT coalesce(r.lanes -> t.exporter ->> 'type', 'other') FROM weir.relays r WHERE r.lanes ? t.exporter ORDER BY r.seen_at DESC LIMIT 1), '')
  FROM weir.thresholds t
 GROUP BY meter, exporter
 ORDER BY meter, exporter`

// ReadThresholds returns the meters and lanes that have thresholds.
func ReadThresholds(ctx context.Context, db Queryer) ([]Threshold, error) {
	return fetch.Structs[Threshold](ctx, db, "read weir.thresholds", thresholdsSQL)
}

// Unjudged is the tenants whose usage of a meter hasn't been compared with their thresholds.
type Unjudged struct {
	Meter   string
	Tenants int64
	Tenant  string // one of them
	Problem string // why the database has refused its item; "" if it only waits
}

// unjudgedSQL allows for the hour by which weir.note_gauges() puts some ahead of others.
const unjudgedSQL = `
SELECT meter, count(DISTINCT tenant_key), (min(ARRAY[tenant_key, problem COLLATE "C"]))[1], coalesce((min(ARRAY[tenant_key, problem COLLATE "C"]))[2], '')
  FROM weir.gauges
 WHERE due_at IS NOT NULL AND (problem IS NOT NULL OR isfinite(due_at) AND due_at < now() - interval '90 minutes')
 GROUP BY meter, problem IS NULL
 ORDER BY meter, problem IS NULL`

// ReadUnjudged returns the tenants whose items of thresholds are refused, and those that have waited for long.
func ReadUnjudged(ctx context.Context, db Queryer) ([]Unjudged, error) {
	return fetch.Structs[Unjudged](ctx, db, "read weir.gauges", unjudgedSQL)
}
