-- Removes the old changes of up to 200 series that it hasn't looked at for a week, and returns how many series it has
-- looked at. Changes stay from the last edge before keep on, since totals are rounded from there.
--
-- Of the older ones, the series' last stays, which has the running sums. So does each key's last, unless its level is 0.
-- A tenant that has moved keeps those too: another database may still have the level that they have ended.
\set keep '''36 days'''
WITH series AS MATERIALIZED (
    SELECT a.ctid AS place, a.tenant_key, a.meter, a.dimensions, a.stale_from, p.since AS before,
           (SELECT true FROM weir.tenants t WHERE t.tenant_key = a.tenant_key AND t.moves > 0) IS NOT NULL AS moved
      FROM (SELECT ctid, * FROM weir.accruals WHERE trimmed_at < now() - interval '7 days' LIMIT 200 FOR UPDATE SKIP LOCKED) a,
           weir.period(a.tenant_key, a.meter, now() - greatest(:keep::text::interval, interval '36 days')) p
), judged AS MATERIALIZED (
    SELECT s.*, l.last, s.stale_from IS NULL AND NOT s.moved AND (l.latest < s.before) IS NOT FALSE AND (l.level <> 0) IS NOT TRUE AS over
      FROM series s, LATERAL (
           SELECT max(at) FILTER (WHERE at < s.before) AS last, max(at) AS latest, max(abs(level)) FILTER (WHERE final) AS level
             FROM (SELECT at, level, lead(at) OVER (PARTITION BY key ORDER BY at) IS NULL AS final
                     FROM weir.levels l
                    WHERE (l.tenant_key, l.meter, l.dimensions) = (s.tenant_key, s.meter, s.dimensions)) l) l
), levels AS (
    DELETE FROM weir.levels
     WHERE ctid = ANY (ARRAY(
           SELECT l.ctid
             FROM judged s, LATERAL (
                  SELECT ctid, at, level, lead(at) OVER (PARTITION BY key ORDER BY at) IS NULL AS final
                    FROM weir.levels l
                   WHERE (l.tenant_key, l.meter, l.dimensions) = (s.tenant_key, s.meter, s.dimensions) AND l.at < s.before) l
            WHERE s.over OR l.at < s.last AND (NOT l.final OR l.level = 0 AND NOT s.moved)))
), ended AS (
    DELETE FROM weir.accruals WHERE ctid = ANY (ARRAY(SELECT place FROM judged WHERE over))
), noted AS (
    UPDATE weir.accruals SET trimmed_at = now() WHERE ctid = ANY (ARRAY(SELECT place FROM judged WHERE NOT over))
)
SELECT count(*) FROM series
