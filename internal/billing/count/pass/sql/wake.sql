-- Makes the series of time-weighted meters due that the requests in weir.flushes concern. It comes before reopen.sql,
-- which takes the requests of changes. The tenant '' stands for all, and the edge infinity for none.
--
-- A flush has a series accrue up to the time of the request, before all others. After a changed edge, or a changed
-- destination, windows may begin and end elsewhere.
\set aside false
WITH asked AS MATERIALIZED (
    SELECT tenant_key, max(asked_at) FILTER (WHERE edge IS NULL) AS flush, bool_or(isfinite(edge)) AS edged,
           min(CASE WHEN isfinite(edge) THEN greatest(edge, now() - interval '839 hours') WHEN edge = 'infinity' THEN asked_at END) AS changed
      FROM weir.flushes
     WHERE done_at IS NULL AND EXISTS (SELECT FROM weir.accruals)
     GROUP BY 1
), met AS (
    SELECT place, max(flush) AS flush, min(changed) AS changed
      FROM (SELECT a.ctid AS place, CASE WHEN a.stale_from < f.flush THEN f.flush END AS flush, CASE WHEN f.changed < a.reached THEN f.changed END AS changed
              FROM asked f
              JOIN weir.accruals a USING (tenant_key)
             WHERE (a.stale_from < f.flush OR f.changed < a.reached OR f.edged AND a.next_at > now()) AND NOT :aside
             UNION ALL
            SELECT ctid, NULL, (SELECT changed FROM asked WHERE tenant_key = '')
              FROM weir.accruals
             WHERE EXISTS (SELECT FROM asked WHERE tenant_key = '')
               AND (reached > (SELECT changed FROM asked WHERE tenant_key = '') OR next_at IS NULL AND stale_from IS NOT NULL)) a
     GROUP BY 1
)
UPDATE weir.accruals a
   SET reached = greatest(a.reached, m.flush),
       stale_from = least(a.stale_from, m.changed),
       next_at = CASE WHEN m.flush IS NOT NULL THEN '2000-01-01Z' ELSE least(a.next_at, now()) END
  FROM met m
 WHERE a.ctid = m.place
