package pass

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/usage/count/internal/store"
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

var crossSQL = statement("cross", store.Variables{"gauges": "$1", "billing": store.BillingTypes})

// crossPlanSQL has deferred constraints judge the windows' items now, and each later item at once.
const crossPlanSQL = `SET CONSTRAINTS ALL IMMEDIATE; SET LOCAL lock_timeout = '250ms'; SET LOCAL enable_hashjoin = on; SET LOCAL enable_sort = on`

const dueGaugesSQL = `
SELECT coalesce(array_agg(ctid::text), '{}')
  FROM (SELECT ctid FROM weir.gauges WHERE due_at <= CASE WHEN $1 THEN now() ELSE '-infinity' END ORDER BY due_at LIMIT $2 FOR UPDATE SKIP LOCKED) g`

const refusedGaugesSQL = `UPDATE weir.gauges SET room = NULL, due_at = now() + interval '1 minute', problem = $2 WHERE ctid = ANY ($1::text[]::tid[])`

const NextGaugeSQL = `SELECT (SELECT greatest(due_at, now()) FROM weir.gauges WHERE due_at IS NOT NULL ORDER BY due_at LIMIT 1)`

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
	err = tx.QueryRow(ctx, NextGaugeSQL).Scan(&c.next)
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
			return store.ErrSkipped
		}
		return err
	})
	if err == nil {
		c.items += items
	}
	cause := store.Refusal(err)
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
