-- Takes the requests that changed edges, customers and meters have left, and makes the windows due that they affect.
-- The tenant '' stands for all, and the edge infinity for none. A tenant's request stays while somebody has locked one
-- of its affected windows. A request for all doesn't, since every pass would then retry all held windows.
\set aside false
\set locked '''{}'''
WITH changed AS MATERIALIZED (
    SELECT id, tenant_key, edge FROM weir.flushes WHERE done_at IS NULL AND edge IS NOT NULL AND NOT :aside FOR UPDATE SKIP LOCKED
), affected AS MATERIALIZED (
    SELECT *
      FROM (-- A held window is tried again. An open one may have to be sent earlier.
            SELECT w.ctid AS place, w.tenant_key, w.next_at,
                   CASE WHEN w.held IS NOT NULL THEN now() ELSE (SELECT send_by FROM weir.period(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at))) END AS due
              FROM weir.windows w
             WHERE EXISTS (SELECT FROM changed) AND w.next_at > now() AND NOT :aside
               AND (EXISTS (SELECT FROM changed WHERE tenant_key = '') OR w.tenant_key IN (SELECT tenant_key FROM changed))
            OFFSET 0) waiting
     WHERE due < next_at
     UNION ALL
    -- The periods from the one before an edge on may owe something else. They wait a minute, since somebody may be about
    -- to insert the right edge.
    SELECT w.place, c.tenant_key, NULL, now() + interval '1 minute'
      FROM (SELECT tenant_key, min(edge) AS edge FROM changed WHERE isfinite(edge) GROUP BY 1) c,
           (SELECT DISTINCT meter FROM weir.meters WHERE aggregate IN ('max', 'unique')) m,
           weir.period(c.tenant_key, m.meter, c.edge - interval '1 second') p,
           LATERAL (SELECT ctid AS place
                      FROM weir.windows w
                     WHERE (w.tenant_key, w.meter) = (c.tenant_key, m.meter) AND w.aggregate IN ('max', 'unique')
                       AND w.next_at IS NULL AND w.last_at >= least(p.begins, p.anchor)
                    OFFSET 0) w
     UNION ALL
    -- The level after a deleted edge may have been sent less an earlier line.
    SELECT w.ctid, c.tenant_key, NULL, now() + interval '1 minute'
      FROM changed c, LATERAL (
           SELECT DISTINCT ON (meter) ctid, next_at FROM weir.windows
            WHERE tenant_key = c.tenant_key AND aggregate = 'last' AND from_at >= c.edge AND c.edge < now()
              AND NOT EXISTS (SELECT FROM weir.edges WHERE tenant_key = c.tenant_key AND at = c.edge)
            ORDER BY meter, from_at) w
     WHERE w.next_at IS NULL
     UNION ALL
    -- Usage that seemed free may be owed after all.
    SELECT f.place, c.tenant_key, NULL, now()
      FROM (SELECT DISTINCT tenant_key FROM changed WHERE edge = 'infinity') c, weir.owed_again(c.tenant_key) f (place)
), tried AS MATERIALIZED ( -- once for each window: one that this statement has updated would pass for locked
    SELECT a.*, EXISTS (SELECT FROM weir.windows WHERE ctid = a.place FOR UPDATE SKIP LOCKED OFFSET 0) AS free
      FROM (SELECT place, tenant_key, min(due) AS due FROM affected GROUP BY 1, 2) a
), taken AS (
    DELETE FROM weir.flushes
     WHERE id = ANY (ARRAY(SELECT id FROM changed WHERE tenant_key = '' OR tenant_key NOT IN (SELECT tenant_key FROM tried WHERE NOT free)))
       AND tenant_key <> ALL (:locked::text[]) -- from tear.sql
)
UPDATE weir.windows w SET next_at = t.due FROM tried t WHERE t.free AND w.ctid = t.place
