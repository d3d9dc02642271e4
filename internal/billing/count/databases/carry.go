package databases

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file copies a tenant from one database to another. Each statement may be repeated.

var (
	exportSQL = statement("export", store.Variables{"tenant": "$1"})
	importSQL = statement("import", store.Variables{"window": "$1"})
)

// carriesSQL is the windows that only one database may bill. Each side of the OR has its index.
const carriesSQL = `(aggregate IN ('last', 'max', 'unique') OR aggregate = 'time_weighted')`

// exported is a row of export.sql.
type exported struct {
	Source, Meter, Aggregate string
	From                     time.Time
	Dimensions               string
	Rows                     int64
	NewSource                string
	Window                   string // JSON
}

// An event's id doesn't name its tenant, but its content is a hash of its row, with or without the time: see
// weir.record_events().
const (
	eventsOutSQL = `
SELECT to_jsonb(e)::text
  FROM weir.usage_events e
 WHERE e.content IN (SELECT hash_record_extended(ROW (tenant_key, meter, coalesce(value, 1), given, dimensions, key), 0)
                       FROM weir.usage, LATERAL (VALUES (at), (NULL)) t (given)
                      WHERE tenant_key = $1)`
	eventsInSQL = `INSERT INTO weir.usage_events SELECT * FROM jsonb_populate_recordset(NULL::weir.usage_events, $1::text::jsonb) ON CONFLICT DO NOTHING`

	keysOutSQL = `
SELECT (to_jsonb(k) || jsonb_build_object('source', $6::text))::text
  FROM weir.seen k
 WHERE (tenant_key, source, meter, from_at, dimensions) = ($1, $2, $3, $4, $5)`
	keysInSQL = `INSERT INTO weir.seen SELECT * FROM jsonb_populate_recordset(NULL::weir.seen, $1::text::jsonb) ON CONFLICT DO NOTHING`

	// The new database adds the expiries itself, since it may have later readings.
	levelsOutSQL = `SELECT to_jsonb(l)::text FROM weir.levels l WHERE tenant_key = $1 AND expiry IS NOT TRUE ORDER BY at`
	levelsInSQL  = `
INSERT INTO weir.levels AS l (tenant_key, meter, dimensions, key, at, level, names, expiry)
SELECT tenant_key, meter, dimensions, key, at, level, names, expiry FROM jsonb_populate_recordset(NULL::weir.levels, $1::text::jsonb)
    ON CONFLICT (tenant_key, meter, dimensions, key, at) DO UPDATE SET level = excluded.level WHERE excluded.level < l.level`
	// levelsArrivedSQL has all series accrue again, less what other databases have billed.
	levelsArrivedSQL = `UPDATE weir.accruals SET stale_from = '-infinity', next_at = '2000-01-01Z' WHERE tenant_key = $1`

	// edgesOutSQL returns the edges that were added since $2, or all for NULL.
	edgesOutSQL = `SELECT to_jsonb(e)::text FROM weir.edges e WHERE tenant_key = $1 AND ($2::timestamptz IS NULL OR added_at >= $2)`
	edgesInSQL  = `
INSERT INTO weir.edges AS e SELECT * FROM jsonb_populate_recordset(NULL::weir.edges, $1::text::jsonb)
    ON CONFLICT (tenant_key, at) DO UPDATE SET recounted = excluded.recounted WHERE e.recounted IS NULL AND excluded.recounted IS NOT NULL`
	edgesBackSQL = `
INSERT INTO weir.edges (tenant_key, at, kind, meters, learnt, kinds)
SELECT tenant_key, at, kind, meters, learnt, kinds FROM jsonb_populate_recordset(NULL::weir.edges, $1::text::jsonb)
    ON CONFLICT DO NOTHING`

	customersOutSQL = `SELECT to_jsonb(c)::text FROM weir.customers c WHERE tenant_key = $1`
	customersInSQL  = `
INSERT INTO weir.customers SELECT * FROM jsonb_populate_recordset(NULL::weir.customers, $1::text::jsonb)
    ON CONFLICT (tenant_key, exporter) DO UPDATE
   SET customer = excluded.customer, paying = excluded.paying, meters = excluded.meters
 WHERE customers.mirrored IS NOT TRUE -- that database's own view knows better`

	// The tenant's history replaces the new database's, which has only begun or has a gap. Rows for the time after its
	// end are added again by weir.complete_payers().
	payersOutSQL = `SELECT jsonb_agg(y)::text FROM weir.payers y WHERE tenant_key = $1 AND listed HAVING count(*) > 0`
	payersInSQL  = `
WITH given AS MATERIALIZED (
    SELECT * FROM jsonb_populate_recordset(NULL::weir.payers, $1::text::jsonb -> 0)
), removed AS (
    DELETE FROM weir.payers y
     WHERE (tenant_key, exporter) IN (SELECT tenant_key, exporter FROM given)
       AND (exporter, noted_at) NOT IN (SELECT exporter, noted_at FROM given)
)
INSERT INTO weir.payers TABLE given ON CONFLICT DO NOTHING`

	// staleSQL removes the edges from before the tenant left: they may have been deleted or changed meanwhile.
	staleSQL = `DELETE FROM weir.edges WHERE tenant_key = $1 AND (added_at >= $2) IS NOT TRUE`
)

// carry copies a tenant to the database with the label, and returns its windows. left and arrives are its rows in the two
// databases before the move. Counting in to waits from the windows on, so what may be large comes first.
func carry(ctx context.Context, from, to pgx.Tx, tenant, label string, left, arrives stay) ([]exported, error) {
	if _, err := from.Exec(ctx, scanSQL); err != nil {
		return nil, err
	}
	windows, err := fetch.Structs[exported](ctx, from, "read windows", exportSQL, tenant)
	if err != nil {
		return nil, err
	}
	if err := pipe(ctx, from, to, eventsInSQL, eventsOutSQL, tenant); err != nil {
		return nil, fetch.Wrap("event ids", err)
	}
	var b pgx.Batch
	for _, w := range windows {
		b.Queue(importSQL, w.Window)
		if w.Aggregate != "unique" {
			continue
		}
		if err := pipe(ctx, from, to, keysInSQL, keysOutSQL, tenant, w.Source, w.Meter, w.From, w.Dimensions, w.NewSource); err != nil {
			return nil, fetch.Wrap("keys", err)
		}
	}
	if err := store.Interrupt(ctx, to, label); err != nil {
		return nil, err
	}
	// Once its settings have arrived, they may have been changed there.
	unsent := left.State != moved || arrives.State == moved || arrives.Moves == 0
	if err := carryLimits(ctx, from, to, tenant, arrives, unsent); err != nil {
		return nil, err
	}
	if unsent {
		if arrives.State == moved && left.Moves > 0 { // else they have never arrived where it comes from
			_, err = to.Exec(ctx, staleSQL, tenant, arrives.MovedAt)
		}
		if err == nil {
			err = pipe(ctx, from, to, edgesInSQL, edgesOutSQL, tenant, nil)
		}
		if err == nil {
			err = pipe(ctx, from, to, handoversInSQL, handoversOutSQL, tenant)
		}
		if err == nil {
			err = pipe(ctx, from, to, customersInSQL, customersOutSQL, tenant)
		}
		if err == nil {
			err = pipe(ctx, from, to, payersInSQL, payersOutSQL, tenant)
		}
		if err != nil {
			return nil, fetch.Wrap("billing periods and customer", err)
		}
	}
	if err := divide.Refold(ctx, to, tenant); err != nil {
		return nil, err
	}
	if err := pipe(ctx, from, to, levelsInSQL, levelsOutSQL, tenant); err != nil {
		return nil, fetch.Wrap("levels", err)
	}
	b.Queue(levelsArrivedSQL, tenant)
	return windows, fetch.Wrap("windows", to.SendBatch(ctx, &b).Close())
}

// pipe gives the JSON objects that a query returns in one database to a statement in another, as arrays of a megabyte.
func pipe(ctx context.Context, from, to pgx.Tx, in, out string, args ...any) error {
	var list []byte
	send := func() (err error) {
		if len(list) > 0 {
			_, err = to.Exec(ctx, in, "["+string(list[1:])+"]")
		}
		list = list[:0]
		return err
	}
	var object string
	rows, _ := from.Query(ctx, out, args...)
	_, err := pgx.ForEachRow(rows, []any{&object}, func() error {
		if list = append(append(list, ','), object...); len(list) < 1<<20 {
			return nil
		}
		return send()
	})
	if err != nil {
		return err
	}
	return send()
}

// scanSQL lets a transaction read whole tables.
const scanSQL = `SET LOCAL enable_seqscan = on; SET LOCAL enable_hashjoin = on; SET LOCAL jit = off`

const (
	crossingsOutSQL = `SELECT to_jsonb(c)::text FROM weir.crossings c WHERE tenant_key = $1`
	crossingsInSQL  = `INSERT INTO weir.crossings SELECT * FROM jsonb_populate_recordset(NULL::weir.crossings, $1::text::jsonb) ON CONFLICT DO NOTHING`

	thresholdsOutSQL = `SELECT to_jsonb(t)::text FROM weir.thresholds t WHERE tenant_key = $1`
	thresholdsInSQL  = `
INSERT INTO weir.thresholds AS t SELECT * FROM jsonb_populate_recordset(NULL::weir.thresholds, $1::text::jsonb)
    ON CONFLICT (tenant_key, meter, exporter) DO UPDATE SET quantity = excluded.quantity, steps = excluded.steps, since = excluded.since WHERE excluded.since > t.since`

	// staleThresholdsSQL removes those from before the tenant left: they may have been deleted meanwhile.
	staleThresholdsSQL = `DELETE FROM weir.thresholds WHERE tenant_key = $1 AND since < $2`
)

// carryLimits copies a tenant's crossings, and its own thresholds unless they have arrived before. The later of two holds.
func carryLimits(ctx context.Context, from, to pgx.Tx, tenant string, arrives stay, unsent bool) error {
	err := pipe(ctx, from, to, crossingsInSQL, crossingsOutSQL, tenant)
	if err == nil && arrives.State == moved {
		_, err = to.Exec(ctx, staleThresholdsSQL, tenant, arrives.MovedAt)
	}
	if err == nil && unsent {
		err = pipe(ctx, from, to, thresholdsInSQL, thresholdsOutSQL, tenant)
	}
	return fetch.Wrap("thresholds", err)
}

// These give a tenant that moves the billers that it had. They run after its edges have arrived.
const (
	handoversOutSQL = `SELECT to_jsonb(h)::text FROM weir.handovers_now($1) h`
	handoversInSQL  = `
INSERT INTO weir.handovers SELECT * FROM jsonb_populate_recordset(NULL::weir.handovers, $1::text::jsonb)
    ON CONFLICT (tenant_key, meter, at) DO UPDATE SET since = excluded.since, begun = excluded.begun`
)
