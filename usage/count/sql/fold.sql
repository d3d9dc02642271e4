-- Adds rows of usage to their windows. It returns how many it has counted, how many of them the partitions have taken
-- down, and whether a trigger has skipped a window or stray. Only a pass that also moves the cursor may commit it.
-- Of two levels with the same time, that of the later pass holds, and within a pass the one that was recorded later.
--
-- The variables from width to grouped_by follow from the meters (group.go). strays is whether to place the strays whose
-- meter is configured. With locks, usage of a window that somebody else has locked becomes a stray, and nothing waits.
-- So does all usage for which aside holds (aside.go). With any_summed, the setting weir.summed has the groups of further
-- rows, summed_rows: sum.go has made them with this statement's beginning, up to again.
\set source '''usage'''
\set rows 'SELECT tableoid AS part, *, 0 AS recorded FROM weir.usage'
\set width '''1 hour'''
\set dimensions r.dimensions
\set keys r.key
\set counts true
\set maxima true
\set lasts true
\set any_counts true
\set any_maxima true
\set any_lasts true
\set grouped_by '1, 2, 3, 4, 5, 6'
\set strays true
\set locks true
\set aside false
\set any_summed false
\set summed_rows 'TABLE rows'
WITH rows AS NOT MATERIALIZED (
    :rows
), settings AS MATERIALIZED (
    SELECT *, lead(valid_from, 1, 'infinity') OVER (PARTITION BY meter ORDER BY valid_from) AS valid_to FROM weir.meters
), summed AS NOT MATERIALIZED (
    SELECT *
      FROM json_to_recordset(CASE WHEN :any_summed THEN current_setting('weir.summed')::json END)
        AS s (part oid, tenant_key text, meter text, from_at timestamptz, dimensions jsonb, key text, rows bigint, value numeric,
              count bigint, max numeric, last numeric[], first_at timestamptz, last_at timestamptz)
     WHERE :any_summed
), grouped AS MATERIALIZED ( -- computes only what the meters need
    SELECT r.part, r.tenant_key, r.meter, date_bin(:width, r.at, '2000-01-01Z') AS from_at,
           :dimensions ::jsonb AS dimensions,
           :keys ::text COLLATE "C" AS key,
           count(*) AS rows,
           sum(r.value) AS value,
           CASE WHEN :any_counts THEN sum(CASE WHEN r.value < 0 THEN -1 ELSE 1 END) FILTER (WHERE :counts) END AS count,
           CASE WHEN :any_maxima THEN max(r.value) FILTER (WHERE :maxima) END AS max,
           CASE WHEN :any_lasts THEN max(ARRAY[extract(epoch FROM r.at), r.recorded, r.value]) FILTER (WHERE :lasts) END AS last,
           min(r.at) AS first_at,
           max(r.at) AS last_at
      FROM rows r
     GROUP BY :grouped_by
     UNION ALL
    TABLE summed
), again AS MATERIALIZED ( -- groups whose rows are read again: those of unknown meters, those that an edge tears apart, and levels
    SELECT tenant_key, meter, from_at, bool_or(torn) AS torn
      FROM (SELECT g.tenant_key, g.meter, g.from_at, s.meter IS NULL AS unknown,
                   CASE WHEN s.aggregate = 'time_weighted' THEN g.rows > 1 WHEN g.first_at < g.last_at THEN
                   least((SELECT until FROM weir.period(g.tenant_key, g.meter, g.first_at)),
                         (SELECT min(y.since) FROM weir.payers y WHERE y.tenant_key = g.tenant_key AND y.since > g.first_at),
                         (SELECT min(moved_at) FROM weir.windows w WHERE (w.tenant_key, w.meter) = (g.tenant_key, g.meter) AND moved_at > g.first_at)) <= g.last_at END AS torn
              FROM grouped g
              LEFT JOIN settings s ON s.meter = g.meter AND g.from_at >= s.valid_from AND g.from_at < s.valid_to) g
     WHERE unknown OR torn
     GROUP BY 1, 2, 3
), known AS ( -- strays whose meter has been configured
    DELETE FROM weir.strays
     WHERE :strays
       AND ctid = ANY (ARRAY(
           SELECT t.ctid
             FROM weir.strays t
             JOIN settings s ON t.meter = s.meter AND t.from_at >= s.valid_from AND t.from_at < s.valid_to
            WHERE t.source = :source
              FOR UPDATE OF t SKIP LOCKED))
 RETURNING ctid AS place, *
), pieces AS (
    SELECT tenant_key, meter, from_at, NULL::timestamptz AS to_at, dimensions, key, rows, value, count, max, last, first_at, last_at
      FROM grouped
      LEFT JOIN again t USING (tenant_key, meter, from_at)
     WHERE t.tenant_key IS NULL
     UNION ALL
    SELECT tenant_key, meter, from_at, NULL, dimensions, key, rows, value, count, max, last, first_at, last_at
      FROM (SELECT r.tenant_key, r.meter, t.from_at, r.dimensions, r.key, count(*) AS rows, sum(r.value) AS value,
                   sum(CASE WHEN r.value < 0 THEN -1 ELSE 1 END) AS count, max(r.value) AS max,
                   max(ARRAY[extract(epoch FROM r.at), r.recorded, r.value]) AS last, min(r.at) AS first_at, max(r.at) AS last_at
              FROM (TABLE rows
                     UNION ALL
                    SELECT * FROM (:summed_rows) r
                     WHERE :any_summed AND EXISTS (SELECT FROM summed JOIN again USING (tenant_key, meter, from_at))) r
              JOIN again t ON t.tenant_key = r.tenant_key AND t.meter = r.meter AND t.from_at = date_bin(:width, r.at, '2000-01-01Z')
             WHERE EXISTS (SELECT FROM again)
             GROUP BY 1, 2, 3, 4, 5, CASE WHEN t.torn THEN r.at END, CASE WHEN t.torn THEN r.value END) apart
     UNION ALL
    SELECT tenant_key, meter, from_at, to_at, dimensions::jsonb, key, rows, value, count, max,
           ARRAY[extract(epoch FROM last_at), 0, last], from_at, last_at
      FROM known
), placed AS MATERIALIZED ( -- by the meter's settings, and between the tenant's edges and changes of destination
    SELECT p.tenant_key, p.meter, p.from_at, coalesce(p.to_at, p.from_at + coalesce(s.width, '1 hour')) AS to_at,
           coalesce(p.dimensions, '{}') AS dimensions, coalesce(p.key, '') AS key,
           p.rows, p.value, p.count, p.max, p.last, p.first_at, p.last_at,
           greatest(b.since, (SELECT max(y.since) FROM weir.payers y WHERE y.tenant_key = p.tenant_key AND y.since <= p.first_at),
                    (SELECT max(moved_at) FROM weir.windows w WHERE (w.tenant_key, w.meter) = (p.tenant_key, p.meter) AND moved_at <= p.first_at)) AS since,
           least(b.until, (SELECT min(y.since) FROM weir.payers y WHERE y.tenant_key = p.tenant_key AND y.since > p.first_at),
                 (SELECT min(moved_at) FROM weir.windows w WHERE (w.tenant_key, w.meter) = (p.tenant_key, p.meter) AND moved_at > p.first_at)) AS until,
           b.since AS opens, b.send_by, s.aggregate, s.every, s.grace, s.valid_from, s.valid_to,
           CASE WHEN s.aggregate IN ('max', 'unique') AND isfinite(s.valid_from) -- a period keeps its dimensions: new series would bill it again
                THEN (SELECT f.dimensions FROM settings f WHERE f.meter = s.meter AND f.aggregate = s.aggregate AND f.valid_to > b.begins ORDER BY f.valid_from LIMIT 1)
                ELSE s.dimensions END AS names
      FROM pieces p
     CROSS JOIN weir.period(p.tenant_key, p.meter, p.first_at) b
      LEFT JOIN settings s ON s.meter = p.meter AND p.from_at >= s.valid_from AND p.from_at < s.valid_to
), located AS MATERIALIZED ( -- in a window of the meter
    SELECT p.tenant_key, p.meter, p.aggregate, p.every, p.grace, p.opens, p.send_by, d.dimensions,
           greatest(p.since, CASE WHEN p.aggregate IN ('max', 'unique') THEN p.valid_from ELSE p.from_at END) AS from_at,
           least(p.until, CASE WHEN p.aggregate IN ('max', 'unique') THEN p.valid_to ELSE p.to_at END) AS to_at,
           p.key, p.rows, p.value, p.count, p.max, p.last, p.first_at, p.last_at, p.names,
           greatest(p.from_at, p.since) AS piece_from, least(p.to_at, p.until) AS piece_to, p.dimensions AS piece_dimensions
      FROM placed p, weir.series(p.dimensions, p.names) d
     WHERE p.aggregate IS NOT NULL
), levels AS ( -- accrue.sql gives their windows a total
    INSERT INTO weir.levels AS l (tenant_key, meter, dimensions, key, at, level, names)
    SELECT tenant_key, meter, dimensions, key, last_at, min(coalesce(last[3], value)), min(names)
      FROM located
     WHERE aggregate = 'time_weighted'
     GROUP BY 1, 2, 3, 4, 5
     ORDER BY 5
        ON CONFLICT (tenant_key, meter, dimensions, key, at) DO UPDATE SET level = excluded.level WHERE excluded.level < l.level
), mine AS MATERIALIZED (
    SELECT tenant_key, meter, from_at, dimensions
      FROM weir.windows
     WHERE :locks AND source = :source
       AND (tenant_key, meter, from_at, dimensions) IN (SELECT tenant_key, meter, from_at, dimensions FROM located)
       FOR UPDATE SKIP LOCKED
), locked AS MATERIALIZED (
    SELECT l.*
      FROM located l
      JOIN weir.windows w USING (tenant_key, meter, from_at, dimensions)
     WHERE :locks AND w.source = :source AND NOT :aside
       AND (tenant_key, meter, from_at, dimensions) NOT IN (SELECT * FROM mine)
     UNION ALL
    SELECT * FROM located WHERE :aside
), free AS NOT MATERIALIZED (
    SELECT *
      FROM located
     WHERE NOT :aside AND (NOT :locks OR (tenant_key, meter, from_at, dimensions) NOT IN (SELECT tenant_key, meter, from_at, dimensions FROM locked))
), unseen AS ( -- An INSERT waits for whoever has the row that it conflicts with, so this leaves out the keys that are there.
    SELECT *
      FROM free f
     WHERE NOT :locks
        OR (SELECT true FROM weir.seen k
             WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions, k.key) = (:source, f.tenant_key, f.meter, f.from_at, f.dimensions, f.key)) IS NULL
), beside AS ( -- Usage of a locked stray gets a row beside it: with blanks after its dimensions, which as JSON are the same.
    SELECT repeat(' ', coalesce(max(length(dimensions) - length(rtrim(dimensions))) + 1, 0)) AS blanks
      FROM weir.strays t
     WHERE :locks AND source = :source
       AND (meter, tenant_key) IN (SELECT meter, tenant_key FROM placed)
       AND NOT EXISTS (SELECT FROM known WHERE place = t.ctid)
       AND NOT EXISTS (SELECT FROM weir.strays WHERE ctid = t.ctid FOR UPDATE SKIP LOCKED OFFSET 0)
), keys AS (
    INSERT INTO weir.seen (source, tenant_key, meter, from_at, dimensions, key, at)
    SELECT :source, tenant_key, meter, from_at, dimensions, key, CASE WHEN NOT :strays THEN min(first_at) END
      FROM unseen
     WHERE aggregate = 'unique' AND key <> ''
     GROUP BY tenant_key, meter, from_at, dimensions, key
        ON CONFLICT DO NOTHING
 RETURNING tenant_key, meter, from_at, dimensions
), windows AS (
    INSERT INTO weir.windows AS w (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, names, first_at, last_at, since, destination, next_at, origin,
                                   xact, last)
    SELECT :source, tenant_key, meter, from_at, dimensions, max(to_at), aggregate, sum(rows), sum(value),
           CASE aggregate
           WHEN 'sum' THEN sum(value)
           WHEN 'count' THEN sum(count)
           WHEN 'max' THEN max(max)
           WHEN 'last' THEN (max(last))[3]
           WHEN 'time_weighted' THEN 0
           WHEN 'unique' THEN coalesce(min(k.fresh), 0) END,
           min(names), CASE aggregate WHEN 'time_weighted' THEN from_at ELSE min(first_at) END,
           CASE aggregate WHEN 'time_weighted' THEN from_at ELSE max(last_at) END, min(opens),
           -- A correction goes where the original went, also if an edge has been learnt between the original's window and its time.
           CASE WHEN aggregate IN ('sum', 'count') AND from_at = min(opens) THEN
           (SELECT o.destination FROM weir.windows o
             WHERE (o.source, o.tenant_key, o.meter, o.dimensions) = (:source, free.tenant_key, free.meter, free.dimensions)
               AND o.from_at > free.from_at - interval '1 hour' AND o.from_at < free.from_at AND o.last_at >= free.from_at
             LIMIT 1) END,
           least(CASE WHEN aggregate IN ('last', 'max', 'unique', 'time_weighted') AND current_setting('weir.label', true) <> '' THEN -- to be held at once
                      (SELECT now() FROM weir.tenants t WHERE t.tenant_key = free.tenant_key AND t.state IN ('shared', 'moved')) END,
                 now() + every, greatest(max(to_at), now()) + grace, min(send_by)),
           (SELECT database_name FROM weir.cursors WHERE source = 'usage'), -- saves the trigger's work
           CASE WHEN NOT :strays THEN (SELECT pg_snapshot_xmin(snapshot) FROM weir.cursors WHERE source = :source) END,
           CASE aggregate WHEN 'max' THEN (max(last))[1:1] || (max(last))[3] END
      FROM free
      LEFT JOIN (SELECT tenant_key, meter, from_at, dimensions, count(*) AS fresh FROM keys GROUP BY 1, 2, 3, 4) k
     USING (tenant_key, meter, from_at, dimensions)
     GROUP BY tenant_key, meter, from_at, dimensions, aggregate, every, grace
        ON CONFLICT (source, tenant_key, meter, from_at, dimensions) DO UPDATE
       SET rows = w.rows + excluded.rows,
           value = w.value + excluded.value,
           total = CASE w.aggregate
                   WHEN 'max' THEN greatest(w.total, excluded.total)
                   WHEN 'last' THEN CASE WHEN excluded.last_at >= w.last_at THEN excluded.total ELSE w.total END
                   ELSE w.total + excluded.total END,
           first_at = least(coalesce(w.first_at, w.from_at), excluded.first_at),
           last_at = greatest(w.last_at, excluded.last_at),
           last = CASE WHEN excluded.last[1] < w.last[1] THEN w.last ELSE excluded.last END,
           -- These tell torn.sql which rows it need not read. Those of a stray may be of any age.
           xact = CASE WHEN NOT :strays THEN w.xact END,
           marks = CASE WHEN :strays THEN NULL
                        WHEN date_bin('1 hour', excluded.last_at, '2000-01-01Z') <= w.last_at THEN w.marks
                        ELSE coalesce(jsonb_path_query_array(w.marks, '$[last - 1 to last]'), '[]')
                             || jsonb_build_object('xact', excluded.xact, 'last_at', w.last_at, 'total', w.total, 'level',
                                                   CASE WHEN w.last[1] = extract(epoch FROM w.last_at) THEN w.last[2] END) END,
           next_at = least(w.next_at, excluded.next_at) -- unchanged while the window is open, so the update is HOT
 RETURNING 1
), astray AS MATERIALIZED (
    SELECT tenant_key, meter, greatest(from_at, since) AS from_at, dimensions, key, least(to_at, until) AS to_at,
           rows, value, count, max, last, last_at
      FROM placed
     WHERE aggregate IS NULL
     UNION ALL
    SELECT tenant_key, meter, piece_from, piece_dimensions, key, piece_to, rows, value, count, max, last, last_at
      FROM locked
), strays AS (
    INSERT INTO weir.strays AS w (source, tenant_key, meter, from_at, dimensions, key, to_at, rows, value, count, max, last, last_at)
    SELECT :source, tenant_key, meter, from_at, dimensions::text || (SELECT blanks FROM beside), key, min(to_at),
           sum(rows), sum(value), coalesce(sum(count), 0), coalesce(max(max), 0), coalesce((max(last))[3], 0), max(last_at)
      FROM astray
     GROUP BY tenant_key, meter, from_at, dimensions::text, key
        ON CONFLICT (source, meter, tenant_key, from_at, dimensions, key) DO UPDATE
       SET rows = w.rows + excluded.rows,
           value = w.value + excluded.value,
           count = w.count + excluded.count,
           max = greatest(w.max, excluded.max),
           last = CASE WHEN excluded.last_at >= w.last_at THEN excluded.last ELSE w.last END,
           last_at = greatest(w.last_at, excluded.last_at)
 RETURNING 1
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
SELECT (SELECT coalesce(sum(rows), 0) FROM grouped)::bigint, (SELECT coalesce(sum(rows), 0) FROM partitions)::bigint,
       (SELECT count(*) FROM windows) + (SELECT count(*) FROM strays)
       < (SELECT count(*) FROM (SELECT DISTINCT tenant_key, meter, from_at, dimensions FROM free) f)
       + (SELECT count(*) FROM (SELECT DISTINCT tenant_key, meter, from_at, dimensions::text, key FROM astray) a)
