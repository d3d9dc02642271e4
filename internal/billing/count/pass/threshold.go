package pass

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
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
	tx    *store.Pipeline
	items int
	spent int        // of gaugeTries
	left  bool       // gaugesFor has run out
	next  *time.Time // when a gauge is due; nil: none is
}

// cross compares the gauges that are due with their thresholds. One whose item the database refuses says why, and is tried
// again in a minute. What it has done is added to done with the answer to its last statement, which stays queued.
func cross(ctx context.Context, tx *store.Pipeline, done *Cut) error {
	c := crossing{tx: tx}
	for began, first := time.Now(), true; c.spent < gaugeTries; first = false {
		var gauges []string
		c.left = time.Since(began) > gaugesFor
		tx.Queue("lock the thresholds' totals in weir.gauges", dueGaugesSQL, !c.left, gaugesAtOnce).Scan(&gauges)
		if err := tx.Await(ctx); err != nil {
			return err
		}
		if len(gauges) == 0 {
			break
		}
		if first {
			if _, err := tx.Exec(ctx, crossPlanSQL); err != nil {
				return err
			}
		}
		// If the tries run out, other gauges share a refused one's wait the next time.
		rand.Shuffle(len(gauges), func(i, j int) { gauges[i], gauges[j] = gauges[j], gauges[i] })
		if err := c.compare(ctx, gauges); err != nil {
			return err
		}
	}
	tx.Queue("look for more usage to compare with thresholds", NextGaugeSQL).Read(func(answer fetch.Result) error {
		err := answer.One(&c.next)
		done.add(c)
		return err
	})
	return nil
}

// compare halves the gauges until those are alone for which cross.sql fails.
func (c *crossing) compare(ctx context.Context, gauges []string) error {
	var items int
	began := time.Now()
	err := c.tx.Try(ctx, func() error {
		var skipped bool
		c.tx.Queue("compare usage with its thresholds", crossSQL, gauges).Scan(&items, &skipped)
		err := c.tx.Await(ctx)
		if err == nil && skipped {
			return store.ErrSkipped
		}
		return err
	})
	if err == nil {
		c.items += items
	}
	if err := blameTable(ctx, c.tx, err); err != nil {
		return err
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
