package count

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// This file adds the rows that became visible since the last cut to their windows.

// dimensionsSQL is the series of p, which has the dimensions of a row and the names of those that its meter knows.
const dimensionsSQL = `
           SELECT coalesce(jsonb_object_agg(name, CASE jsonb_typeof(p.dimensions -> name)
                                                  WHEN 'number' THEN trim_scale((p.dimensions ->> name)::numeric)::text
                                                  ELSE p.dimensions ->> name END), '{}')::text AS dimensions
             FROM unnest(p.names) name
            WHERE p.dimensions ->> name IS NOT NULL`

// foldSQL counts the rows of the query %[1]s, which belong to the source %[2]s. %[3]t is whether strays have a meter
// now, and %[4]s is lockedWindowsSQL, or noneLockedSQL if nobody is known to lock rows. %[5]s to %[8]s come from
// a grouping. It returns the rows that were counted, and those that the partitions have taken down.
var foldSQL = `
WITH rows AS NOT MATERIALIZED (%[1]s
), settings AS MATERIALIZED (` + settingsSQL + `
), grouped AS MATERIALIZED (%[5]s
     GROUP BY %[8]s
), again AS MATERIALIZED ( -- groups whose rows are read again: those of unknown meters, and those that an edge tears apart
    SELECT tenant_key, meter, from_at, bool_or(torn) AS torn
      FROM (SELECT g.tenant_key, g.meter, g.from_at, s.meter IS NULL AS unknown,
                   (SELECT min(e.at) FROM weir.edges e WHERE e.tenant_key = g.tenant_key AND e.at > g.first_at) <= g.last_at AS torn
              FROM grouped g
              LEFT JOIN settings s ON s.meter = g.meter AND g.from_at >= s.valid_from AND g.from_at < s.valid_to) g
     WHERE unknown OR torn
     GROUP BY 1, 2, 3
), known AS ( -- strays whose meter has been configured
    DELETE FROM weir.strays
     WHERE %[3]t
       AND ctid = ANY (ARRAY(
           SELECT t.ctid
             FROM weir.strays t
             JOIN settings s ON t.meter = s.meter AND t.from_at >= s.valid_from AND t.from_at < s.valid_to
            WHERE t.source = '%[2]s'
              FOR UPDATE OF t SKIP LOCKED))
 RETURNING ctid AS place, *
), pieces AS (
    SELECT tenant_key, meter, from_at, NULL::timestamptz AS to_at, dimensions, key, rows, value, count, max, last, first_at, last_at
      FROM grouped
      LEFT JOIN again t USING (tenant_key, meter, from_at)
     WHERE t.tenant_key IS NULL
     UNION ALL
    SELECT tenant_key, meter, from_at, NULL, dimensions, key, rows, value, count, max, last, first_at, last_at
      FROM (%[6]s
              JOIN again t ON t.tenant_key = r.tenant_key AND t.meter = r.meter AND t.from_at = %[7]s
             WHERE EXISTS (SELECT FROM again)
             GROUP BY 1, 2, 3, 4, 5, 6, CASE WHEN t.torn THEN r.at END) apart
     UNION ALL
    SELECT tenant_key, meter, from_at, to_at, dimensions::jsonb, key, rows, value, count, max,
           ARRAY[extract(epoch FROM last_at), last], from_at, last_at
      FROM known
), placed AS MATERIALIZED ( -- by the meter's settings, and between the edges of the tenant
    SELECT p.tenant_key, p.meter, p.from_at, coalesce(p.to_at, p.from_at + coalesce(s.width, '1 hour')) AS to_at,
           coalesce(p.dimensions, '{}') AS dimensions, coalesce(p.key, '') AS key,
           p.rows, p.value, p.count, p.max, p.last, p.first_at, p.last_at,
           (SELECT max(e.at) FROM weir.edges e WHERE e.tenant_key = p.tenant_key AND e.at <= p.first_at) AS since,
           (SELECT min(e.at) FROM weir.edges e WHERE e.tenant_key = p.tenant_key AND e.at > p.first_at) AS until,
           s.aggregate, s.every, s.grace, s.valid_from, s.valid_to,
           ` + namesSQL("p.tenant_key", "p.first_at") + ` AS names
      FROM pieces p
      LEFT JOIN settings s ON s.meter = p.meter AND p.from_at >= s.valid_from AND p.from_at < s.valid_to
), located AS MATERIALIZED ( -- in a window of the meter
    SELECT p.tenant_key, p.meter, p.aggregate, p.every, p.grace, w.from_at, w.to_at, d.dimensions,
           p.key, p.rows, p.value, p.count, p.max, p.last, p.first_at, p.last_at, p.names,
           greatest(p.from_at, p.since) AS piece_from, least(p.to_at, p.until) AS piece_to, p.dimensions AS piece_dimensions
      FROM placed p
     CROSS JOIN LATERAL (
           SELECT date_trunc('month', p.first_at AT TIME ZONE 'UTC') AS month) m
     CROSS JOIN LATERAL (
           SELECT greatest(p.from_at, p.since) AS from_at, least(p.to_at, p.until) AS to_at
            WHERE p.aggregate NOT IN ('max', 'unique')
            UNION ALL -- a billing period: from edge to edge, or a month for tenants that have none
           SELECT greatest(coalesce(p.since, m.month AT TIME ZONE 'UTC'), p.valid_from),
                  least(CASE WHEN p.since IS NULL THEN (m.month + interval '1 month') AT TIME ZONE 'UTC' END, p.until, p.valid_to)
            WHERE p.aggregate IN ('max', 'unique')) w
     CROSS JOIN LATERAL (` + dimensionsSQL + `) d
     WHERE p.aggregate IS NOT NULL
), %[4]s, keys AS (
    INSERT INTO weir.seen (source, tenant_key, meter, from_at, dimensions, key)
    SELECT DISTINCT '%[2]s', tenant_key, meter, from_at, dimensions, key
      FROM unseen
     WHERE aggregate = 'unique' AND key <> ''
        ON CONFLICT DO NOTHING
 RETURNING tenant_key, meter, from_at, dimensions
), windows AS (
    INSERT INTO weir.windows AS w (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, names, first_at, last_at, next_at)
    SELECT '%[2]s', tenant_key, meter, from_at, dimensions, max(to_at), aggregate, sum(rows), sum(value),
           CASE aggregate
           WHEN 'sum' THEN sum(value)
           WHEN 'count' THEN sum(count)
           WHEN 'max' THEN max(max)
           WHEN 'last' THEN (max(last))[2]
           WHEN 'unique' THEN coalesce(min(k.fresh), 0) END,
           min(names), min(first_at), max(last_at),
           least(now() + every, greatest(max(to_at), now()) + grace)
      FROM free
      LEFT JOIN (SELECT tenant_key, meter, from_at, dimensions, count(*) AS fresh FROM keys GROUP BY 1, 2, 3, 4) k
     USING (tenant_key, meter, from_at, dimensions)
     GROUP BY tenant_key, meter, from_at, dimensions, aggregate, every, grace
        ON CONFLICT (source, tenant_key, meter, from_at, dimensions) DO UPDATE
       SET rows = w.rows + excluded.rows,
           value = w.value + excluded.value,
           total = CASE w.aggregate
                   WHEN 'max' THEN greatest(w.total, excluded.total)
                   WHEN 'last' THEN CASE WHEN (excluded.last_at, excluded.total) > (w.last_at, w.total) THEN excluded.total ELSE w.total END
                   ELSE w.total + excluded.total END,
           first_at = least(coalesce(w.first_at, w.from_at), excluded.first_at),
           last_at = greatest(w.last_at, excluded.last_at),
           next_at = coalesce(w.next_at, excluded.next_at)
), strays AS (
    INSERT INTO weir.strays AS w (source, tenant_key, meter, from_at, dimensions, key, to_at, rows, value, count, max, last, last_at)
    SELECT '%[2]s', tenant_key, meter, from_at, dimensions::text || (SELECT blanks FROM beside), key, min(to_at),
           sum(rows), sum(value), coalesce(sum(count), 0), coalesce(max(max), 0), coalesce((max(last))[2], 0), max(last_at)
      FROM (SELECT tenant_key, meter, greatest(from_at, since) AS from_at, dimensions, key, least(to_at, until) AS to_at,
                   rows, value, count, max, last, last_at
              FROM placed
             WHERE aggregate IS NULL
             UNION ALL
            SELECT tenant_key, meter, piece_from, piece_dimensions, key, piece_to, rows, value, count, max, last, last_at
              FROM locked) p
     GROUP BY tenant_key, meter, from_at, dimensions::text, key
        ON CONFLICT (source, meter, tenant_key, from_at, dimensions, key) DO UPDATE
       SET rows = w.rows + excluded.rows,
           value = w.value + excluded.value,
           count = w.count + excluded.count,
           max = greatest(w.max, excluded.max),
           last = CASE WHEN (excluded.last_at, excluded.last) > (w.last_at, w.last) THEN excluded.last ELSE w.last END,
           last_at = greatest(w.last_at, excluded.last_at)
), partitions AS (
    UPDATE weir.usage_partitions p
       SET rows = p.rows + g.rows,
           value = p.value + g.value
      FROM (SELECT c.relname, sum(rows) AS rows, sum(value) AS value
              FROM grouped JOIN pg_class c ON c.oid = part
             GROUP BY 1) g
     WHERE p.name = g.relname
 RETURNING g.rows
)
SELECT (SELECT coalesce(sum(rows), 0) FROM grouped)::bigint, (SELECT coalesce(sum(rows), 0) FROM partitions)::bigint`

// fold counts the rows of a source that became visible between two snapshots, except those of some transactions, and
// returns their number. With locks, the usage of windows that somebody else has locked becomes strays.
//
// A visible row of the first range began after the older snapshot, and one of the second had not ended then: so each is
// counted once. The ids are written out, since the planner finds the partitions by them. It joins the two ranges in a
// bitmap, and reads the rows a page at a time.
func fold(ctx context.Context, tx pgx.Tx, source string, from, to snapshot, except []uint64, strays, locks bool) (rows int64, err error) {
	others := ""
	if len(except) > 0 {
		others = " AND xact <> ALL ('{" + list(except) + "}'::xid8[])"
	}
	read := rowsSQL(source, fmt.Sprintf("(xact >= '%d' AND xact < '%d'", from.xmax, to.xmax)+
		" OR "+among(from.running)+")"+others)
	apart := noneLockedSQL
	if locks {
		apart = fmt.Sprintf(lockedWindowsSQL, source)
	}
	g, err := readGrouping(ctx, tx)
	if err != nil {
		return 0, fmt.Errorf("meters: %w", err)
	}
	sql := fmt.Sprintf(foldSQL, read, source, strays, apart, g.sql(), g.whole().sql(), g.window(), g.by())
	var listed int64
	if err := tx.QueryRow(ctx, sql, pgx.QueryExecModeSimpleProtocol).Scan(&rows, &listed); err != nil {
		return 0, fmt.Errorf("count: %w", err)
	}
	if source == Own && rows != listed {
		return 0, fmt.Errorf("%d of %d rows are in partitions that weir.usage_partitions doesn't list: add them to it", rows-listed, rows)
	}
	return rows, nil
}

// among returns the condition that a row belongs to one of the transactions.
func among(ids []uint64) string {
	if len(ids) == 0 {
		return "false" // for an empty array, the planner keeps all partitions
	}
	return "xact = ANY ('{" + list(ids) + "}'::xid8[])"
}
