-- Finds the windows of maxima and unique keys that reach across an edge which was learnt too late, and reads their rows
-- after that edge again, into the windows that those rows would have had. Neither aggregate changes by seeing a row
-- twice, so the old windows stay whole, and the new ones count no rows.
--
-- The edge notes whether that has found all such rows: retention may have removed some, and only weir.usage is read.
-- The rows of a corrected maximum aren't read, since the wrong one is among them.
\set keep 604800
WITH unchecked AS MATERIALIZED (
    SELECT * FROM weir.edges -- An older edge is learnt only as the start of a long period.
     WHERE learnt IS NOT NULL AND recounted IS NULL AND at <= now()
       AND (at > now() - interval '40 days' OR at = ANY (ARRAY(SELECT DISTINCT begins FROM weir.periods WHERE begins <= now() - interval '40 days')))
       FOR UPDATE SKIP LOCKED
), crossing AS MATERIALIZED (
    SELECT e.at AS edge, p.until, w.*,
           w.source = 'usage' AND w.moved_at IS NULL AND w.lowered IS NULL AND (:keep = 0 OR e.at > now() - :keep * interval '1 second') AS readable
      FROM unchecked e, unnest(e.meters) m (name), weir.period(e.tenant_key, m.name, e.at) p, LATERAL (
           SELECT * FROM weir.windows w
            WHERE w.tenant_key = e.tenant_key AND w.meter = m.name AND w.aggregate IN ('max', 'unique')
              AND coalesce(w.first_at, w.from_at) < p.begins AND w.last_at >= e.at
           OFFSET 0) w
), found AS MATERIALIZED (
    SELECT c.tenant_key, c.meter, c.edge, c.dimensions, c.until, c.aggregate, c.names, coalesce(u.key, '') COLLATE "C" AS key,
           max(round(u.value, least(scale(u.value), 20))) AS max, min(u.at) AS first_at, max(u.at) AS last_at
      FROM crossing c
      JOIN weir.usage u ON (u.tenant_key, u.meter) = (c.tenant_key, c.meter) AND u.at >= c.edge AND u.at < c.until AND u.at <= c.last_at
     WHERE EXISTS (SELECT FROM crossing WHERE readable) AND c.readable
       AND (SELECT dimensions FROM weir.series(u.dimensions, c.names)) = c.dimensions
     GROUP BY 1, 2, 3, 4, 5, 6, 7, 8
), keys AS (
    INSERT INTO weir.seen (source, tenant_key, meter, from_at, dimensions, key)
    SELECT 'usage', tenant_key, meter, edge, dimensions, key FROM found WHERE aggregate = 'unique' AND key <> ''
        ON CONFLICT DO NOTHING
 RETURNING tenant_key, meter, from_at AS edge, dimensions
), windows AS (
    INSERT INTO weir.windows AS w (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, names, first_at, last_at, since, next_at)
    SELECT 'usage', tenant_key, meter, edge, dimensions, max(until), min(aggregate), 0, 0,
           CASE min(aggregate) WHEN 'max' THEN max(max) ELSE coalesce(min(k.fresh), 0) END, min(names), min(first_at), max(last_at), edge, now()
      FROM found
      LEFT JOIN (SELECT tenant_key, meter, edge, dimensions, count(*) AS fresh FROM keys GROUP BY 1, 2, 3, 4) k USING (tenant_key, meter, edge, dimensions)
     GROUP BY tenant_key, meter, edge, dimensions
        ON CONFLICT (source, tenant_key, meter, from_at, dimensions) DO UPDATE
       SET total = CASE w.aggregate WHEN 'max' THEN greatest(w.total, excluded.total) ELSE w.total + excluded.total END,
           first_at = least(w.first_at, excluded.first_at),
           last_at = greatest(w.last_at, excluded.last_at),
           next_at = now()
)
UPDATE weir.edges e
   SET recounted = c.readable
  FROM (SELECT tenant_key, edge, bool_and(readable) AS readable FROM crossing GROUP BY 1, 2) c
 WHERE (e.tenant_key, e.at) = (c.tenant_key, c.edge)
