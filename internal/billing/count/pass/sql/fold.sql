-- Adds rows of usage to their windows. It returns how many it has counted, how many of them the partitions have taken
-- down, and whether a trigger has skipped a window or stray. Only a pass that also moves the cursor may commit it. It also
-- has weir.notice_two_ways look at some of the rows, and leaves the keys with a new level in a setting, for key_levels.sql.
-- A row that exceeds its meter's max_value is counted, but goes to weir.hold_large_events instead of a window.
--
-- Its longer steps are in the folder fold. A plain sum passes three of them: group.sql, bounds.sql and windows.sql.
--
-- The variables from width to grouped_by follow from the meters (group.go). strays is whether to place the strays whose
-- meter is configured. With locks, usage of a window that somebody else has locked becomes a stray, and nothing waits.
-- So does all usage for which aside holds (aside.go). With any_summed, the setting weir.summed has the groups of further
-- rows, summed_rows: sum.go has made them with group.sql. No row has committed before counted_at, if that is known.
\set source '''usage'''
\set rows 'SELECT tableoid AS part, *, 0 AS recorded, false AS is_null FROM weir.usage'
\set width '''1 hour'''
\set dimensions r.dimensions
\set keys r.key
\set counts true
\set maxima true
\set lasts true
\set any_counts true
\set any_maxima true
\set any_lasts true
\set any_dimensions true
\set too_large 'abs(r.value) > 1000000'
\set large_row 'CASE WHEN abs(r.value) > 1000000 THEN to_jsonb(r) END'
\set any_limits true
\set grouped_by '1, 2, 3, 4, 5, 6, 7'
\set strays true
\set locks true
\set aside false
\set counted_at NULL
\set any_summed false
\set summed_rows 'TABLE rows'
\set group_rows `cat sql/fold/group.sql`
\set bounds `cat sql/fold/bounds.sql`
\set make_pieces `cat sql/fold/pieces.sql`
\set avoid_locks `cat sql/fold/locks.sql`
\set keep_levels `cat sql/fold/levels.sql`
\set keep_keys `cat sql/fold/keys.sql`
\set add_to_windows `cat sql/fold/windows.sql`
\set keep_strays `cat sql/fold/strays.sql`
\set note_odd_keys `cat sql/fold/odd_keys.sql`
WITH rows AS NOT MATERIALIZED (
    :rows
), settings AS MATERIALIZED (
    SELECT *, lead(valid_from, 1, 'infinity') OVER (PARTITION BY meter ORDER BY valid_from) AS valid_to FROM weir.meters
), summed AS NOT MATERIALIZED (
    SELECT *
      FROM json_to_recordset(CASE WHEN :any_summed THEN current_setting('weir.summed')::json END)
        AS s (part oid, tenant_key text, meter text, from_at timestamptz, dimensions jsonb, key text, large jsonb, rows bigint,
              value numeric, count bigint, max numeric, last numeric[], first_at timestamptz, last_at timestamptz, nulls bigint)
     WHERE :any_summed
), bounded_groups AS MATERIALIZED (
    SELECT piece.*, bounds.*
      FROM (:group_rows UNION ALL TABLE summed) piece, LATERAL (:bounds) bounds
),
:make_pieces,
with_settings AS MATERIALIZED ( -- those of the meter at the piece's time. An unknown meter has no aggregate.
    SELECT piece.tenant_key, piece.meter, piece.from_at, coalesce(piece.to_at, piece.from_at + coalesce(s.width, '1 hour')) AS to_at,
           coalesce(piece.dimensions, '{}') AS dimensions, coalesce(piece.key, '') AS key,
           rows, value, count, max, last, first_at, last_at, since, until, line_begins, send_by,
           s.aggregate, s.every, s.grace, s.valid_from, s.valid_to,
           CASE WHEN s.aggregate IN ('sum', 'count') THEN s.early_every END AS early_every,
           -- For a peak, a period keeps its dimensions: new series would bill it again.
           CASE WHEN s.aggregate IN ('max', 'unique') AND isfinite(s.valid_from)
                THEN (SELECT dimensions FROM settings
                       WHERE meter = s.meter AND aggregate = s.aggregate AND valid_to > piece.period_begins
                       ORDER BY valid_from
                       LIMIT 1)
                ELSE s.dimensions END AS names
      FROM pieces piece
      LEFT JOIN settings s ON s.meter = piece.meter AND piece.from_at >= s.valid_from AND piece.from_at < s.valid_to
), located AS MATERIALIZED ( -- in a window. That of a peak is as long as its bounds allow.
    SELECT tenant_key, meter, aggregate, every, early_every, grace, line_begins, send_by, names,
           CASE WHEN names = '{}' THEN '{}' ELSE (SELECT * FROM weir.series(piece.dimensions, names)) END AS dimensions,
           greatest(since, CASE WHEN aggregate IN ('max', 'unique') THEN valid_from ELSE from_at END) AS from_at,
           least(until, CASE WHEN aggregate IN ('max', 'unique') THEN valid_to ELSE to_at END) AS to_at,
           key, rows, value, count, max, last, first_at, last_at,
           greatest(from_at, since) AS piece_from, least(to_at, until) AS piece_to, dimensions AS piece_dimensions
      FROM with_settings piece
     WHERE aggregate IS NOT NULL
),
:avoid_locks,
new_levels AS (:keep_levels),
new_keys AS (:keep_keys),
written_windows AS (:add_to_windows),
:keep_strays,
partitions AS (
    UPDATE weir.usage_partitions p
       SET rows = p.rows + counted.rows,
           value = p.value + counted.value,
           nulls = p.nulls || (
               SELECT coalesce(jsonb_object_agg(meter, jsonb_build_object(
                          'rows', rows + coalesce((p.nulls -> meter ->> 'rows')::bigint, 0),
                          'first', coalesce(p.nulls -> meter -> 'first', to_jsonb(now())), 'last', now())), '{}')
                 FROM (SELECT meter, sum(g.nulls) AS rows FROM bounded_groups g WHERE g.nulls > 0 AND g.part = counted.oid GROUP BY 1) of_meter),
           odd_keys = CASE WHEN :any_dimensions THEN (:note_odd_keys) ELSE p.odd_keys END
      FROM (SELECT c.oid, c.relname, sum(rows) AS rows, sum(value) AS value
              FROM bounded_groups JOIN pg_class c ON c.oid = part
             GROUP BY 1, 2) counted
     WHERE p.name = counted.relname
 RETURNING counted.rows
)
SELECT (SELECT coalesce(sum(rows), 0) FROM bounded_groups)::bigint AS counted,
       (SELECT coalesce(sum(rows), 0) FROM partitions)::bigint AS taken_down,
       (SELECT count(*) FROM written_windows) + (SELECT count(*) FROM written_strays)
       < (SELECT count(*) FROM (SELECT DISTINCT tenant_key, meter, from_at, dimensions FROM writable) windows)
       + (SELECT count(*) FROM (SELECT DISTINCT tenant_key, meter, from_at, dimensions::text, key FROM astray) strays) AS skipped,
       (SELECT set_config('weir.new_levels', json_agg(k)::text, true)
          FROM (SELECT tenant_key, meter, key, last_at AS at FROM located WHERE aggregate = 'time_weighted' AND key <> '' AND names <> '{}') k
        HAVING count(*) > 0) IS NULL,
       CASE WHEN :source = 'usage' THEN weir.notice_two_ways((
            SELECT json_agg(json_build_object('meter', meter, 'tenant_key', tenant_key, 'key', key, 'at', at, 'xact', div(recorded, 1e25)))
              FROM ((SELECT meter, tenant_key, key, at, recorded FROM rows LIMIT 200)
                     UNION ALL
                    (SELECT meter, tenant_key, key, at, recorded FROM (:summed_rows) r WHERE :any_summed LIMIT 20)) sample)) IS NULL END,
       CASE WHEN :any_limits THEN weir.hold_large_events(:source, (
            SELECT json_agg(json_build_object('tenant_key', tenant_key, 'meter', meter, 'value', value, 'at', first_at,
                                              'dimensions', large -> 'dimensions', 'key', large -> 'key'))
              FROM bounded_groups
             WHERE large IS NOT NULL)) IS NULL END
