package pass

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/count/emit"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/machine"
)

// Flush does what weir.flush_usage() does, through any pooler: it returns when all usage of the tenant that was committed
// before the call is in the outbox, and how many of the tenant's windows and changed rows are held instead. A sum
// whose window hasn't begun is left out.
func Flush(ctx context.Context, db store.Queryer, tenant string, patience time.Duration) (held int, err error) {
	var request int64
	if err := db.QueryRow(ctx, `INSERT INTO weir.flushes (tenant_key) VALUES ($1) RETURNING id`, tenant).Scan(&request); err != nil {
		return 0, fmt.Errorf("flush %s: %w", tenant, err)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, patience, ErrUncounted)
	defer cancel()
	err = wait.Until(ctx, 50*time.Millisecond, func() (bool, error) {
		var done *int
		err := db.QueryRow(context.WithoutCancel(ctx), `SELECT held FROM weir.flushes WHERE id = $1`, request).Scan(&done)
		if done != nil {
			held = *done
		}
		return done != nil, err
	})
	if errors.Is(err, ErrUncounted) {
		var why string
		if db.QueryRow(context.WithoutCancel(ctx), unflushedSQL, request).Scan(&why) == nil { // the role need not read windows
			err = fmt.Errorf("%w: %s", err, why)
		}
		err = fmt.Errorf("%w; weir usage status shows how far the usage is counted", err)
	}
	if err != nil {
		return 0, fmt.Errorf("flush %s: %w", tenant, err)
	}
	return held, nil
}

// RequestFlushes asks the next aggregation pass to enqueue the usage of all tenants that have counted usage waiting,
// or a change to a followed table.
func RequestFlushes(ctx context.Context, db machine.DB) error {
	_, err := db.Exec(ctx, `
INSERT INTO weir.flushes (tenant_key)
SELECT tenant_key FROM weir.windows WHERE next_at IS NOT NULL
 UNION
SELECT tenant_key FROM weir.accruals WHERE next_at IS NOT NULL
 UNION
SELECT tenant_key FROM weir.waiting_changes('relay', all_tenants => true) WHERE tenant_key <> ''`)
	return fetch.Wrap("flush all tenants", err)
}

// ErrUncounted is returned by Flush if the tenant's usage isn't in the outbox in time. The request stays in force.
var ErrUncounted = errors.New("not all usage is in the outbox yet")

// unflushedSQL says what the request $1 waits for.
const unflushedSQL = `
SELECT coalesce(
       (SELECT 'no relay has counted the rows of ' || string_agg(source, ', ' ORDER BY source) || ': start one that has usage.meters, or read its log'
          FROM weir.cursors
         WHERE NOT pg_visible_in_snapshot(f.xact, snapshot)),
       (SELECT 'the databases have not been compared: start a relay for the first database, and make sure that it can reach all others'
          FROM weir.windows w
         WHERE w.tenant_key = f.tenant_key AND w.held IN ('tenant_unchecked', 'name_unchecked')
         LIMIT 1),
       (SELECT 'no relay has enqueued the usage of ' || string_agg(DISTINCT format('%s (%s mode)', meter, m.mode), ', ')
               || ': start a relay with a key of that mode, or end the transaction that has locked rows of weir.windows'
          FROM weir.windows w
          JOIN weir.meters m USING (meter)
         WHERE w.tenant_key = f.tenant_key AND w.next_at IS NOT NULL AND (w.next_at <= now() OR w.held IS NULL)
           AND NOT ` + emit.AheadSQL + `),
       (SELECT 'no relay has billed the changes to the table ' || source || ': start one that has usage.tables, or read its log'
          FROM weir.waiting_usage
         WHERE reason IN ('late', 'locked', 'pending', 'approved') AND noted_at <= f.asked_at
         LIMIT 1))
  FROM weir.flushes f
 WHERE id = $1`

// Somebody who asks for a flush has committed the request. So a cut that sees it also sees everything that was
// committed before, and counts it, unless it leaves some for the next cut. The cut of weir.usage fulfils the request,
// once those of all attached sources have seen it too.
//
// A change to a followed table may be set aside in weir.waiting_usage. The request then waits for the upkeep of those
// tables, which it hurries. That removes the change and records its usage in one transaction, so a cut sees one of them.

// No index finds a tenant's open windows, held windows or strays, and the planner's numbers for weir.flushes are never
// fresh. A join would read a whole index for each request. So these statements read each table once, and look its
// tenants up in a jsonb object.

// hurrySQL has the windows emit now that belong to the tenants of the requests: with $1 of all, else of those of the last
// minute. One that can't be fulfilled would otherwise make an item of each second's usage, for ever.
const hurrySQL = `
WITH asked AS MATERIALIZED (
    SELECT jsonb_object_agg(tenant_key, true)
      FROM weir.flushes
     WHERE done_at IS NULL AND edge IS NULL AND ($1 OR asked_at > now() - interval '1 minute')
    HAVING count(*) > 0
)
UPDATE weir.windows
   SET next_at = now()
 WHERE ctid = ANY (ARRAY(
       SELECT ctid
         FROM weir.windows w
        WHERE next_at > now() AND NOT :aside AND NOT ` + emit.AheadSQL + `
          AND EXISTS (TABLE asked) AND (TABLE asked) ? tenant_key
          FOR UPDATE SKIP LOCKED))`

// hurry makes the windows due that somebody waits for.
func (c *Cutter) hurry(ctx context.Context, tx pgx.Tx, a store.Aside) error {
	all := time.Since(c.hurried) >= time.Minute
	if _, err := tx.Exec(ctx, a.In(hurrySQL), all); err != nil {
		return fmt.Errorf("flush: %w", err)
	}
	if all {
		c.hurried = time.Now()
	}
	return nil
}

// pendingSQL counts the windows of the request f that wait until a new payer's subscriptions are read. The request
// waits with them, and reports them as held before its caller's usual patience ends.
const pendingSQL = `
SELECT count(*)
  FROM (SELECT DISTINCT exporter FROM weir.payers y
         WHERE y.tenant_key = f.tenant_key AND y.subscribed IS NULL
           AND y.customer IS NOT NULL AND y.paying IS NOT FALSE) y, weir.windows w,
       weir.payer(w.tenant_key, y.exporter, w.meter, coalesce(w.first_at, w.from_at)) p
 WHERE w.tenant_key = f.tenant_key AND w.free IS NOT NULL AND p.standing = 'pending'`

// fulfil ends the requests for a flush that it can, and signals if any is left.
func fulfil(ctx context.Context, tx pgx.Tx, a store.Aside, left chan<- struct{}) error {
	if _, err := tx.Exec(ctx, a.In(flushedSQL)); err != nil {
		return fmt.Errorf("flush: %w", err)
	}
	waits, err := fetch.Value[bool](ctx, tx, "flush",
		`SELECT EXISTS (SELECT FROM weir.flushes WHERE done_at IS NULL AND edge IS NULL)`)
	if waits {
		wait.Wake(left)
	}
	return err
}

// flushedSQL fulfils the requests whose tenants' windows have all emitted, are held, or lie ahead. One that somebody
// has locked keeps its tenant's request waiting, and no other. A change that may not concern the tenant gets ten
// seconds, which is enough unless a table is locked. The statement also removes old requests.
const flushedSQL = `
WITH old AS (
    DELETE FROM weir.flushes
     WHERE id = ANY (ARRAY(SELECT id FROM weir.flushes WHERE done_at < now() - interval '1 day' FOR UPDATE SKIP LOCKED))
), asked AS MATERIALIZED (
    SELECT jsonb_object_agg(tenant_key, true) FROM weir.flushes WHERE done_at IS NULL AND edge IS NULL
), unemitted AS MATERIALIZED (
    SELECT coalesce(jsonb_object_agg(tenant_key, true), '{}')
      FROM weir.windows w
     WHERE w.next_at IS NOT NULL AND (w.next_at <= now() OR w.held IS NULL OR w.held IN ('tenant_unchecked', 'name_unchecked'))
       AND NOT ` + emit.AheadSQL + `
       AND (TABLE asked) ? tenant_key
), changed AS MATERIALIZED (
    SELECT jsonb_object_agg(tenant_key, since)
      FROM (SELECT tenant_key, min(noted_at) AS since FROM weir.waiting_changes('relay', all_tenants => false) GROUP BY tenant_key) t
), withheld AS MATERIALIZED (
    SELECT jsonb_object_agg(tenant_key, n)
      FROM (SELECT tenant_key, count(*) AS n
              FROM (SELECT tenant_key FROM weir.windows WHERE held IS NOT NULL
                     UNION ALL
                    SELECT tenant_key FROM weir.strays
                     UNION ALL
                    SELECT tenant_key FROM weir.waiting_changes('person', all_tenants => false)) w
             WHERE (TABLE asked) ? tenant_key
             GROUP BY tenant_key) t
)
UPDATE weir.flushes f
   SET done_at = now(),
       held = coalesce(((TABLE withheld) ->> f.tenant_key)::integer, 0) + (` + pendingSQL + `)
 WHERE id = ANY (ARRAY(SELECT id FROM weir.flushes WHERE done_at IS NULL AND edge IS NULL AND NOT :aside FOR UPDATE SKIP LOCKED))
   AND NOT (TABLE unemitted) ? f.tenant_key
   AND f.xact < ALL ((SELECT weir.doubted_transactions())::xid8[])
   AND (((TABLE changed) ->> f.tenant_key)::timestamptz <= asked_at) IS NOT TRUE
   AND (((TABLE changed) ->> '')::timestamptz <= asked_at AND asked_at > now() - interval '10 seconds') IS NOT TRUE
   AND (asked_at < now() - interval '45 seconds' OR (` + pendingSQL + `) = 0)
   AND NOT EXISTS (SELECT FROM weir.accruals a WHERE a.tenant_key = f.tenant_key AND a.next_at IS NOT NULL AND a.stale_from < f.asked_at OFFSET 0)
   AND NOT EXISTS (SELECT FROM weir.cursors c WHERE c.source <> 'usage' AND NOT pg_visible_in_snapshot(f.xact, c.snapshot))`
