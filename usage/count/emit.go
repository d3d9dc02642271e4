package count

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// This file enqueues an item for each window that is due, with the usage that it has gained since its last item.

// emitPlanSQL has the windows, of which there are many, found by their index.
const emitPlanSQL = `SET LOCAL lock_timeout = '250ms'; SET LOCAL enable_hashjoin = off; SET LOCAL enable_mergejoin = off`

// emitSQL enqueues what windows of all sources that are due have gained since they last did: $2 windows at most, and none
// that somebody else has locked. It returns the number of items and of windows that are held, and whether any was due.
//
// A provider takes 15 digits, 12 of them decimals. What a value has besides stays in the window, which emits it at once
// in another item if it is 1e-12 or more. Nothing here may fail because of one window: weir.outbox would refuse the
// whole cut.
var emitSQL = `
WITH settings AS MATERIALIZED (` + settingsSQL + `
), sources AS MATERIALIZED (` + sourcesSQL + `
), due AS MATERIALIZED (
    SELECT *
      FROM weir.windows
     WHERE next_at <= now()
       AND ` + oursSQL + `
     ORDER BY next_at
     LIMIT $2
       FOR UPDATE SKIP LOCKED
), crowded AS MATERIALIZED ( -- tenants with too many series in one window
    SELECT source, tenant_key, meter, from_at
      FROM (SELECT DISTINCT d.source, d.tenant_key, d.meter, d.from_at, s.max_series
              FROM due d
              JOIN settings s ON s.meter = d.meter AND d.from_at >= s.valid_from AND d.from_at < s.valid_to) d
     WHERE (SELECT count(*)
              FROM (SELECT FROM weir.windows w
                     WHERE w.source = d.source AND w.tenant_key = d.tenant_key AND w.meter = d.meter AND w.from_at = d.from_at
                     LIMIT d.max_series + 1) w) > d.max_series
), gained AS ( -- of the windows of one period, the latest emits for all
    SELECT d.*, p.begins, p.ends, p.torn,
           CASE WHEN p.owed IS NOT NULL
                THEN CASE WHEN row_number() OVER (PARTITION BY d.tenant_key, d.meter, d.aggregate, d.dimensions, p.begins ORDER BY d.from_at DESC, d.source) = 1 THEN p.owed END
                WHEN d.aggregate <> 'last' THEN d.total - d.emitted
                WHEN d.revision = 0 OR d.total <> d.emitted THEN d.total END AS change
      FROM due d
      LEFT JOIN LATERAL (` + owedSQL + `) p ON true
), mixed AS MATERIALIZED (` + mixedSQL + `
), valued AS (
    SELECT d.*, s.exporter, s.account, s.mode, s.mapping_version, s.payload, s.needs_customer, c.customer,
           trunc(d.change, greatest(0, least(12, 15 - length(trunc(abs(d.change))::text)))) AS item,
           concat_ws('/', d.source, d.meter, to_char(d.from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
                     CASE WHEN isfinite(d.to_at) THEN to_char(d.to_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') END,
                     CASE WHEN d.dimensions <> '{}' THEN encode(sha256(convert_to(d.dimensions, 'UTF8')), 'hex') END,
                     d.revision + 1) AS subject_ref
      FROM gained d
      LEFT JOIN settings s ON s.meter = d.meter AND d.from_at >= s.valid_from AND d.from_at < s.valid_to
      LEFT JOIN weir.customers c ON c.tenant_key = d.tenant_key AND c.exporter = s.exporter
), judged AS MATERIALIZED (
    SELECT v.*,
           CASE WHEN v.torn THEN 'late_edge' -- also if it seems to owe nothing
                WHEN (v.tenant_key, v.meter, v.begins) IN (SELECT * FROM mixed) THEN 'mixed_dimensions'
                WHEN v.change IS NULL OR v.item = 0 AND v.aggregate <> 'last' THEN 'nothing'
                WHEN v.exporter IS NULL THEN 'no_meter'
                WHEN v.needs_customer AND v.customer IS NULL THEN 'no_customer'
                WHEN (v.source, v.tenant_key, v.meter, v.from_at) IN (SELECT * FROM crowded) THEN 'max_series'
                WHEN abs(v.change) >= 1e15 OR v.aggregate = 'last' AND v.item <> v.change THEN 'too_many_digits'
                WHEN weir.flaw(v.tenant_key) IS NOT NULL THEN 'tenant_key_invalid'
                -- An edge that came after the usage around it: the window holds usage of both sides.
                WHEN (SELECT min(e.at) FROM weir.edges e WHERE e.tenant_key = v.tenant_key AND e.at > coalesce(v.first_at, v.from_at)) <= v.last_at THEN 'late_edge'
                WHEN (SELECT o.id FROM weir.outbox o
                       WHERE o.identity = weir.identity(v.tenant_key, 'window', v.subject_ref, v.exporter, v.account, v.mode, v.mapping_version)
                       LIMIT 1) IS NOT NULL THEN 'item_exists' END AS verdict
      FROM valued v
), items AS (
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, mapping_version, payload)
    SELECT tenant_key, 'window', subject_ref, exporter, account, mode, mapping_version,
           jsonb_build_object('customer', coalesce(customer, tenant_key),
                              'value', trim_scale(item)::text,
                              'timestamp', to_char(last_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'))
           || CASE WHEN payload ? 'feature' THEN '{}' ELSE jsonb_build_object('meter', meter) END
           || CASE WHEN dimensions = '{}' THEN '{}' ELSE jsonb_build_object('dimensions', dimensions::jsonb) END
           || payload
      FROM judged
     WHERE verdict IS NULL
), updated AS (
    UPDATE weir.windows w
       SET emitted = CASE WHEN j.verdict IS NOT NULL THEN w.emitted WHEN w.aggregate = 'last' THEN j.item ELSE w.emitted + j.item END,
           revision = w.revision + (j.verdict IS NULL)::int,
           billed_at = CASE WHEN j.verdict IS NULL THEN w.last_at ELSE w.billed_at END,
           held = nullif(j.verdict, 'nothing'),
           next_at = CASE WHEN j.verdict = 'nothing' THEN NULL
                          WHEN j.verdict IS NOT NULL THEN now() + interval '1 minute'
                          WHEN abs(j.change - j.item) >= 1e-12 THEN now() END
      FROM judged j
     WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (j.source, j.tenant_key, j.meter, j.from_at, j.dimensions)
)
SELECT count(*) FILTER (WHERE verdict IS NULL), count(*) FILTER (WHERE verdict <> 'nothing'), count(*) > 0 FROM judged`

// oursSQL excludes the windows that this relay's lanes can't send, since their keys are of the other mode. $1 has the
// lanes' modes. Such windows stay due, for a relay that can.
const oursSQL = `meter NOT IN (SELECT m.meter FROM weir.meters m WHERE $1::text::jsonb ->> m.exporter <> m.mode)`

const nextSQL = `SELECT min(next_at) AS next_at FROM weir.windows WHERE next_at IS NOT NULL AND ` + oursSQL

// emit enqueues at most items items, and notes in done what it did and when the next window is due.
func emit(ctx context.Context, tx pgx.Tx, modes string, items int, done *Cut) error {
	if _, err := tx.Exec(ctx, emitPlanSQL); err != nil {
		return fmt.Errorf("emit: %w", err)
	}
	var any bool
	if err := tx.QueryRow(ctx, emitSQL, modes, items).Scan(&done.Items, &done.Held, &any); err != nil {
		return fmt.Errorf("emit: %w", err)
	}
	var next *time.Time
	if err := tx.QueryRow(ctx, `SELECT next_at, coalesce(next_at <= now(), false) FROM (`+nextSQL+`) n`, modes).Scan(&next, &done.More); err != nil {
		return fmt.Errorf("emit: %w", err)
	}
	if next != nil {
		done.Next = *next
	}
	done.More = done.More && any // others are locked
	return nil
}
