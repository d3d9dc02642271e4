package shards

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/trial/script"
)

// glance is the time between two readings of a database's state.
const glance = 200 * time.Millisecond

// Each of these queries lists what weir still has to do. One snapshot shows usage in one of its stages, so none slips through.
const (
	// behindSQL is about what was written before $1.
	behindSQL = `
SELECT format('%s rows are not counted', count(*))
  FROM weir.usage u, weir.cursors c
 WHERE c.source = 'usage' AND NOT pg_visible_in_snapshot(u.xact, c.snapshot) AND u.inserted_at < $1
HAVING count(*) > 0
 UNION ALL
SELECT format('item %s of %s is %s: %s', o.subject_ref, o.tenant_key, d.state, d.last_error)
  FROM weir.outbox o JOIN weir.deliveries d USING (id)
 WHERE d.state NOT IN ('accepted', 'confirmed') AND o.inserted_at < $1`

	// busySQL leaves out the windows of the tenants $2.
	busySQL = behindSQL + `
 UNION ALL
SELECT format('the window of %s for %s at %s is %s', tenant_key, meter, from_at, coalesce('held as ' || held, 'due'))
  FROM weir.windows
 WHERE (next_at <= $1 OR held IS NOT NULL) AND tenant_key <> ALL ($2)`

	// unlearntSQL is about tenants whose customer is known, as all are unless $1.
	unlearntSQL = `
SELECT DISTINCT format('the period of %s is unknown', tenant_key)
  FROM weir.usage u
 WHERE NOT EXISTS (SELECT FROM weir.edges e WHERE e.tenant_key = u.tenant_key AND e.at > now())
   AND (NOT $1 OR EXISTS (SELECT FROM weir.customers c WHERE c.tenant_key = u.tenant_key))`

	streamlessSQL = `
SELECT 'no relay streams'
 WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database() AND active)`

	unconfirmedSQL = `
SELECT format('item %s of %s is %s: %s', o.subject_ref, o.tenant_key, o.state, o.payload)
  FROM weir.items o
 WHERE o.state <> 'confirmed'`
)

// lacks returns an error with the first rows of a query, if it has any.
func (w *world) lacks(ctx context.Context, database int, sql string, args ...any) error {
	found, err := w.texts(ctx, database, sql, args...)
	if err == nil && len(found) > 0 {
		err = errors.New(strings.Join(found[:min(len(found), 4)], "; "))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", w.databases[database].label, err)
	}
	return nil
}

// deadline limits a wait, from an event on.
type deadline struct {
	what   string
	since  time.Time
	within time.Duration
}

// after returns the deadline for an event that has just happened.
func after(what string) deadline { return deadline{what, time.Now(), patience} }

// everywhere waits until a check passes in all databases in a row.
func (w *world) everywhere(ctx context.Context, by deadline, check func(database int) error) error {
	err := script.Insist(ctx, glance, script.Past(by.since.Add(by.within)), func() error {
		for i := range w.databases {
			if err := check(i); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%s %v after %s: %w", stuck, by.within, by.what, err)
	}
	w.note("at rest %.1f s after %s", time.Since(by.since).Seconds(), by.what)
	return nil
}

// rest waits until all usage is counted, and all that is due is sent. Only a tenant in transit after an act may have held windows.
func (w *world) rest(ctx context.Context, act int, by deadline) error {
	excused := []string{}
	for _, t := range w.tenants {
		if t.inTransit(act) {
			excused = append(excused, t.key)
		}
	}
	return w.everywhere(ctx, by, func(i int) error {
		if err := w.lacks(ctx, i, busySQL, w.arena.Clock.Now(), excused); err != nil {
			return errors.Join(err, w.moveStragglers(ctx, act, i))
		}
		return nil
	})
}

// learnt waits until each database knows when its tenants renew. Relays would have had hours for that, but for the jumps.
func (w *world) learnt(ctx context.Context) error {
	return w.everywhere(ctx, after("the last act before the renewal"), func(i int) error { return w.lacks(ctx, i, unlearntSQL, w.mapped) })
}

// recovered waits until nothing is stuck after the failover, and relays stream again.
func (w *world) recovered(ctx context.Context) error {
	by := deadline{"the new primary was up", w.promoted, recovery}
	if err := w.rest(ctx, w.failover.act, by); err != nil {
		return err
	}
	err := w.everywhere(ctx, by, func(i int) error {
		if w.databases[i].poll {
			return nil
		}
		return w.lacks(ctx, i, streamlessSQL)
	})
	w.result.Recovery = time.Since(w.promoted)
	return err
}
