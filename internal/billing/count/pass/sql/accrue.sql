-- Gives the windows of the series from steps.sql their totals: level × time. It returns whether a trigger has skipped a
-- window. A series with a window that somebody has locked stays as it is, and is tried again in a second.
--
-- A total is the difference between the sums since the last edge up to the window's end and up to its start, each
-- rounded to 9 decimals. So the windows of a period add up to its rounded total, however they were computed.
--
-- What other windows in its time have is deducted: those that another database has billed, or that began at an edge
-- which is gone. If an edge is learnt late, divide.go takes back the items that are dated after it, and each side
-- sends its own difference. After a move no database can take them back, so they count where they are dated.
\set series '''[]'''
WITH RECURSIVE settings AS MATERIALIZED (
    SELECT * FROM weir.weighted_meters
), picked AS MATERIALIZED (
    SELECT *
      FROM json_to_recordset(:series::text::json)
        AS p (tenant_key text COLLATE "C", meter text COLLATE "C", dimensions text COLLATE "C", stale_from timestamptz, was timestamptz,
              reached timestamptz, next_at timestamptz, rests boolean)
), tiles AS ( -- The first row of a series only says where its windows begin.
    SELECT p.tenant_key, p.meter, p.dimensions, s.era, s.names, s.width, s.grace, s.seconds, p.was, least(p.reached, s.valid_to) AS reached,
           NULL::timestamptz AS from_at, greatest(s.valid_from, date_bin(s.width, greatest(p.stale_from, now() - interval '840 hours'), '2000-01-01Z')) AS to_at,
           NULL::timestamptz AS since, NULL::timestamptz AS send_by
      FROM picked p
      JOIN settings s USING (meter)
     WHERE NOT p.rests AND p.stale_from < least(p.reached, s.valid_to)
     UNION ALL
    SELECT t.tenant_key, t.meter, t.dimensions, t.era, t.names, t.width, t.grace, t.seconds, t.was, t.reached, t.to_at,
           least(date_bin(t.width, t.to_at, '2000-01-01Z') + t.width, p.until,
                 (SELECT min(y.since) FROM weir.payers y WHERE y.tenant_key = t.tenant_key AND y.since > t.to_at),
                 (SELECT min(moved_at) FROM weir.windows w WHERE (w.tenant_key, w.meter) = (t.tenant_key, t.meter) AND moved_at > t.to_at)),
           p.since, p.send_by
      FROM tiles t, weir.period(t.tenant_key, t.meter, t.to_at) p
     WHERE t.to_at < t.reached
), weighed AS MATERIALIZED (
    SELECT t.*, w.place, w.destination, trim_scale(i.total - coalesce(w.others, 0)) AS total, coalesce(w.total, 0) AS had
      FROM tiles t,
           LATERAL (SELECT (div(2e9 * (area[3] - area[1]) + sign(area[3] - area[1]) * t.seconds, 2 * t.seconds)
                          - div(2e9 * (area[2] - area[1]) + sign(area[2] - area[1]) * t.seconds, 2 * t.seconds)) * 1e-9 AS total
                      FROM (SELECT ARRAY(
                                   SELECT coalesce((SELECT l.total * extract(epoch FROM m.at) - l.moment
                                                      FROM weir.levels l
                                                     WHERE (l.tenant_key, l.meter, l.dimensions) = (t.tenant_key, t.meter, t.dimensions) AND l.at >= t.era AND l.at < m.at
                                                     ORDER BY l.at DESC
                                                     LIMIT 1), 0)
                                     FROM unnest(ARRAY[t.since, t.from_at, least(t.to_at, t.reached)]) m (at)) AS area
                            OFFSET 0) a) i,
           LATERAL (SELECT min(ctid) FILTER (WHERE own) AS place, min(total) FILTER (WHERE own) AS total,
                           sum(CASE WHEN from_at >= t.from_at AND NOT own THEN total ELSE 0 END + shifted) AS others,
                           -- A correction goes where the original went.
                           (array_agg(destination) FILTER (WHERE revision > 0 AND least(to_at, moved_at) > t.from_at))[1] AS destination
                      FROM (SELECT ctid, from_at, to_at, moved_at, total, revision, destination, (source, from_at) = ('usage', t.from_at) AS own,
                                   CASE WHEN carried IS NULL AND brought IS NULL THEN 0 ELSE (
                                   SELECT coalesce(sum(i.value * ((i.at <@ tstzrange(t.from_at, t.to_at))::int
                                                                  - (w.from_at >= t.from_at)::int)), 0)
                                     FROM (SELECT at, value FROM weir.window_items(w)
                                            UNION ALL
                                           SELECT * FROM jsonb_to_recordset(jsonb_path_query_array(brought, '$.*.items[*]'))
                                                      AS (timestamp timestamptz, value numeric)) i
                                    WHERE i.at >= (SELECT until FROM weir.period(w.tenant_key, w.meter, w.from_at))) END AS shifted
                              FROM weir.windows w
                             WHERE (w.tenant_key, w.meter, w.dimensions) = (t.tenant_key, t.meter, t.dimensions) AND w.aggregate = 'time_weighted'
                               AND w.from_at >= date_bin(t.width, t.from_at, '2000-01-01Z') AND w.from_at < t.to_at) w) w
     WHERE t.from_at IS NOT NULL
), waiting AS MATERIALIZED (
    SELECT tenant_key, meter, dimensions
      FROM weighed
     WHERE CASE WHEN total <> had AND place IS NOT NULL THEN NOT EXISTS (SELECT FROM weir.windows WHERE ctid = place FOR UPDATE SKIP LOCKED OFFSET 0) END
), changed AS MATERIALIZED (
    SELECT * FROM weighed WHERE total <> had AND (tenant_key, meter, dimensions) NOT IN (TABLE waiting)
), windows AS (
    INSERT INTO weir.windows AS w (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, names, first_at, last_at, since, destination, next_at, origin)
    SELECT 'usage', tenant_key, meter, from_at, dimensions, to_at, 'time_weighted', 0, 0, total, names, from_at, from_at, since, destination,
           CASE WHEN reached < to_at THEN now() ELSE least(greatest(to_at, CASE WHEN (was < to_at) IS NOT TRUE THEN now() END) + grace, send_by) END,
           (SELECT database_name FROM weir.cursors WHERE source = 'usage')
      FROM changed
        ON CONFLICT (source, tenant_key, meter, from_at, dimensions) DO UPDATE
           -- Rows that were dated ahead may have begun the window under the meter's earlier aggregate. The audit reports that.
       SET total = CASE w.aggregate WHEN 'time_weighted' THEN excluded.total ELSE w.total END,
           destination = CASE WHEN w.revision = 0 AND w.total = 0 AND w.moved_at IS NULL THEN excluded.destination ELSE w.destination END,
           next_at = least(w.next_at, excluded.next_at)
 RETURNING 1
), series AS (
    UPDATE weir.accruals a
       SET reached = CASE WHEN n.rests THEN a.reached ELSE n.reached END,
           stale_from = CASE WHEN n.rests OR n.waits THEN a.stale_from ELSE n.resumes END,
           next_at = CASE WHEN n.rests THEN NULL
                          WHEN n.waits THEN now() + interval '1 second'
                          WHEN n.resumes IS NOT NULL THEN greatest(n.next_at, n.resumes - interval '2 minutes') END,
           warning = coalesce(n.warning, a.warning),
           warned_at = CASE WHEN n.warning IS NULL THEN a.warned_at ELSE now() END
      FROM (SELECT p.*, (p.tenant_key, p.meter, p.dimensions) IN (TABLE waiting) AS waits,
                   CASE WHEN l.total <> 0 AND l.holds THEN p.reached
                        ELSE (SELECT min(c.at) FROM weir.levels c WHERE (c.tenant_key, c.meter, c.dimensions) = (p.tenant_key, p.meter, p.dimensions) AND c.at >= p.reached) END AS resumes,
                   CASE WHEN p.rests THEN NULL
                        WHEN p.stale_from < now() - interval '840 hours' AND isfinite(p.stale_from) THEN 'old_level'
                        WHEN l.total <> 0 AND NOT l.holds OR l.void THEN 'ended_level' END AS warning
              FROM picked p
              LEFT JOIN LATERAL (
                   SELECT c.total, EXISTS (SELECT FROM settings s WHERE s.meter = p.meter AND s.era <= c.at AND p.reached < s.valid_to) AS holds,
                          c.level <> 0 AND EXISTS (SELECT FROM settings s WHERE s.meter = p.meter AND c.at >= s.valid_from AND c.at < s.valid_to AND s.names <> c.names) AS void
                     FROM weir.levels c
                    WHERE (c.tenant_key, c.meter, c.dimensions) = (p.tenant_key, p.meter, p.dimensions) AND c.at < p.reached
                    ORDER BY c.at DESC
                    LIMIT 1) l ON true
            OFFSET 0) n
     WHERE (a.tenant_key, a.meter, a.dimensions) = (n.tenant_key, n.meter, n.dimensions)
)
SELECT (SELECT count(*) FROM windows) < (SELECT count(*) FROM changed)
