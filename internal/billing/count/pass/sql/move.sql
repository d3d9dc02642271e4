-- Ends the open windows of a tenant's meter if its destination has changed, so that later usage starts windows of its
-- own. It reads the requests that changed customers and meters have left; reopen.sql takes them.
--
-- A sum or a level moves at the time of the change, so a late row or a correction for an earlier time goes where the
-- original went. A maximum and unique keys have no corrections by rows: they move right after their counted usage.
-- A window is named by the second in which it begins, so the next one begins in a later second.
\set aside false
WITH changed AS MATERIALIZED (
    SELECT tenant_key, min(asked_at) AS at FROM weir.flushes WHERE done_at IS NULL AND edge = 'infinity' GROUP BY 1
), open AS MATERIALIZED (
    SELECT *
      FROM (SELECT w.ctid AS place, w AS window, w.tenant_key, w.meter, w.aggregate, w.from_at, w.last_at, w.to_at,
                   least((SELECT min(at) FROM changed WHERE tenant_key = ''),
                         ((SELECT jsonb_object_agg(tenant_key, at) FROM changed) ->> w.tenant_key)::timestamptz) AS changed_at
              FROM weir.windows w
             WHERE EXISTS (SELECT FROM changed)
               AND (w.next_at IS NOT NULL OR w.next_at IS NULL AND w.to_at > (SELECT min(at) FROM changed))
               AND w.from_at <= now() AND w.moved_at IS NULL AND NOT :aside) w
     WHERE to_at > changed_at
), moved AS MATERIALIZED (
    SELECT o.place, a.address, greatest(o.counted + interval '1 microsecond', date_trunc('second', o.begun) + interval '1 second',
                                        CASE WHEN o.aggregate NOT IN ('max', 'unique') THEN o.changed_at END) AS at
      FROM (SELECT *, max(last_at) FILTER (WHERE (w.window).rows > 0) OVER series AS counted, max(from_at) FILTER (WHERE (w.window).rows > 0 OR from_at <= changed_at) OVER series AS begun
              FROM open w WINDOW series AS (PARTITION BY tenant_key, meter)) o, weir.address(o.window) a
     WHERE a.address IS DISTINCT FROM a.configured AND (a.configured ? 'free') IS NOT TRUE
)
UPDATE weir.windows w
   SET destination = m.address, moved_at = m.at, next_at = CASE WHEN w.next_at IS NOT NULL THEN now() END
  FROM moved m, LATERAL (SELECT FROM weir.windows WHERE ctid = m.place FOR UPDATE SKIP LOCKED) free
 WHERE w.ctid = m.place
