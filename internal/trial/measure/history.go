package measure

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// YearsOptions describe the history.
type YearsOptions struct {
	Options
	Items       int  // in a year, and as many windows
	Unconfirmed bool // most items stay accepted, and are older than their lanes keep confirmed ones
	Quick       bool // without the runs of a minute
}

// historySQL is the windows of {years} years up to three hours ago, evenly spread, with {items} in each year. Every
// other one is of the meter jobs, which goes to the lane {lane}. Stripe's items of the last {confirmed} days are confirmed.
const historySQL = `
CREATE TEMPORARY VIEW history AS
SELECT n AS id, 't' || n % greatest(100, {items} / 8000) AS tenant, at, at + interval '62 minutes' AS sent, n % 1000 + 1 AS value, meter, lane,
       lane = 'stripe' AND at > now() - {confirmed} * interval '1 day' AS confirmed
  FROM (SELECT generate_series(1, {years} * {items}::bigint) AS n) numbers,
       LATERAL (SELECT date_bin('1 hour', now(), '2000-01-01Z') - (3 + ({years} * {items}::bigint - n) * 8760 / {items}) * interval '1 hour' AS at,
                       CASE n % 2 WHEN 0 THEN 'requests' ELSE 'jobs' END AS meter,
                       CASE n % 2 WHEN 0 THEN 'stripe' ELSE '{lane}' END AS lane) h`

// fillSQL writes what relays would have left of that history. It keeps a week of raw usage, in one row for each window.
var fillSQL = []string{historySQL, `
INSERT INTO weir.outbox (id, tenant_key, subject_kind, subject_ref, exporter, mode, mapping_version, payload, inserted_at)
OVERRIDING SYSTEM VALUE
SELECT id, tenant, 'window',
       concat_ws('/', 'usage', meter, to_char(at, 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), to_char(at + interval '1 hour', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), 1),
       lane, 'test', '1',
       jsonb_build_object('meter', meter, 'customer', 'cus_' || tenant, 'value', value::text, 'timestamp', to_char(at, 'YYYY-MM-DD"T"HH24:30:00"Z"')), sent
  FROM history`, `
SELECT setval('weir.outbox_id_seq', max(id)) FROM weir.outbox`, `
UPDATE weir.home SET since = now() - ({years} + 1) * interval '1 year', seen_at = now()`, `
INSERT INTO weir.deliveries (id, identity_hash, exporter, state, from_state, lease_token, attempts, next_attempt_at, first_attempt_at, accepted_at, confirmed_at)
SELECT id, (SELECT hashtextextended(encode(identity, 'hex'), 0) FROM weir.outbox o WHERE o.id = history.id),
       lane, CASE WHEN confirmed THEN 'confirmed' ELSE 'accepted' END, CASE WHEN confirmed THEN 'accepted' ELSE 'leased' END,
       1, 1, sent, sent, sent, CASE WHEN confirmed THEN sent + interval '20 minutes' END
  FROM history`, `
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, emitted, revision,
                          first_at, last_at, billed_at, names, since, destination)
SELECT 'usage', tenant, meter, at, '{}', at + interval '1 hour', 'sum', 1, value, value, value, 1,
       at + interval '30 minutes', at + interval '30 minutes', at + interval '30 minutes', '{}', date_trunc('month', at),
       jsonb_build_object('lane', lane, 'account', '', 'mode', 'test', 'customer', 'cus_' || tenant, 'meter', meter)
  FROM history`, `
INSERT INTO weir.buckets (exporter, mode, meter, customer, hour, events, value, last_at, last_value, updated_at)
SELECT o.exporter, o.mode, payload ->> 'meter', payload ->> 'customer', at - interval '30 minutes', 1, value, at, value, d.confirmed_at
  FROM weir.outbox o
  JOIN weir.deliveries d USING (id), LATERAL (SELECT (payload ->> 'timestamp')::timestamptz AS at, (payload ->> 'value')::numeric AS value) p
 WHERE id > ({years} - 0.17) * {items} AND d.state = 'confirmed' AND at > now() - interval '59 days'
 ORDER BY id`, `
INSERT INTO weir.customers (tenant_key, exporter, customer)
SELECT 't' || n, lane, 'cus_t' || n FROM generate_series(0, greatest(100, {items} / 8000) - 1) n, (SELECT 'stripe' UNION SELECT '{lane}') l (lane)`, `
WITH kept AS (
    INSERT INTO weir.usage (tenant_key, meter, value, at)
    SELECT tenant_key, meter, value, last_at FROM weir.windows WHERE next_at IS NULL AND to_at > now() - interval '7 days'
 RETURNING value
)` + KeptSQL,
}

// KeptSQL notes that the rows of kept are counted.
const KeptSQL = `
UPDATE weir.usage_partitions SET (rows, value) = (SELECT count(*), sum(value) FROM kept)
 WHERE name = coalesce((SELECT name FROM weir.usage_partitions WHERE lo <= pg_current_xact_id() AND hi > pg_current_xact_id()), 'usage_default')`

func addHistory(ctx context.Context, db *pgx.Conn, years int, o YearsOptions) error {
	lane, confirmed := "stripe", 366*years
	if o.Unconfirmed {
		lane, confirmed = "broker", 61
	}
	values := strings.NewReplacer("{years}", fmt.Sprint(years), "{items}", fmt.Sprint(o.Items), "{lane}", lane, "{confirmed}", fmt.Sprint(confirmed))
	return Fill(ctx, db, values.Replace(strings.Join(fillSQL, ";"))+"; DROP VIEW history")
}

// Fill runs statements as a replica, which stages no items, and builds the indexes afterwards, which is several times faster.
// Each item that they add stands for one row of usage.
func Fill(ctx context.Context, db *pgx.Conn, statements string) error {
	err := pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		var drop, create string
		err := tx.QueryRow(ctx, `
SELECT string_agg('DROP INDEX ' || indexrelid::regclass, ';'), string_agg(pg_get_indexdef(indexrelid), ';')
  FROM pg_index
 WHERE indrelid = ANY ('{weir.outbox,weir.deliveries,weir.windows}'::regclass[]) AND NOT indisprimary AND NOT indisreplident`).Scan(&drop, &create)
		if err != nil {
			return err
		}
		_, err = tx.Exec(ctx, `
SET LOCAL session_replication_role = replica; SET LOCAL timezone = 'UTC'; SET LOCAL statement_timeout = 0; SET LOCAL jit = off;
SET LOCAL maintenance_work_mem = '256MB'; SET LOCAL max_parallel_maintenance_workers = 0;`+drop+";"+statements+";"+create)
		return err
	})
	if err == nil {
		_, err = db.Exec(ctx, `UPDATE weir.cursors SET snapshot = pg_current_snapshot(), rows = (SELECT max(id) FROM weir.outbox) WHERE source = 'usage'`)
	}
	if err == nil {
		_, err = db.Exec(ctx, `VACUUM (ANALYZE)`)
	}
	if err != nil {
		return fmt.Errorf("add the history: %w", err)
	}
	return nil
}

// Bytes is what one row takes on disk, with its indexes. They were just built: those that grow take up to a half more.
type Bytes struct {
	Item   float64 `json:"item"` // in weir.outbox and weir.deliveries
	Window float64 `json:"window"`
	Usage  float64 `json:"usage_row"`
}

func ReadBytes(ctx context.Context, db *pgx.Conn, items int) (b Bytes, err error) {
	err = db.QueryRow(ctx, `
SELECT (pg_total_relation_size('weir.outbox') + pg_total_relation_size('weir.deliveries')) / $1::float8,
       pg_total_relation_size('weir.windows') / (SELECT count(*) FROM weir.windows)::float8,
       (SELECT sum(pg_total_relation_size(tableoid)) / sum(n) FROM (SELECT tableoid, count(*) AS n FROM weir.usage GROUP BY 1) p)::float8`, items).
		Scan(&b.Item, &b.Window, &b.Usage)
	return b, err
}
