-- Finds usage that is counted and looks wrong: a kind, a meter, a tenant, a time and a number for each finding. It
-- returns 10 findings of a kind at most, and with the last one how many are left out. It reads the windows that are open,
-- recent or in the future, and those of the last 35 days only if a meter is quiet.
\set billing '''stripe'''
\set planned false
WITH waiting AS MATERIALIZED (
    SELECT source, tenant_key, meter, from_at, dimensions, aggregate, total, emitted, written_off, last_at, held
      FROM weir.windows
     WHERE next_at IS NOT NULL
), recent AS MATERIALIZED (
    SELECT tenant_key, meter, aggregate, total, written_off, from_at, last_at, held FROM waiting
     UNION ALL
    SELECT tenant_key, meter, aggregate, total, written_off, from_at, last_at, held
      FROM weir.windows
     WHERE next_at IS NULL AND to_at > now() - interval '3 hours'
), meters AS MATERIALIZED (
    SELECT DISTINCT ON (meter) meter, aggregate, max_series, exporter, expire_after, repeat, missing_since
      FROM weir.meters
     ORDER BY meter, valid_from DESC
), quiet AS MATERIALIZED (
    SELECT meter FROM meters WHERE aggregate <> 'time_weighted' AND NOT repeat -- a level may be recorded only when it changes
    EXCEPT
    SELECT meter FROM recent WHERE last_at BETWEEN now() - interval '3 hours' AND now() + interval '1 hour'
), active AS ( -- the hours in which a quiet meter is known to have had usage
    SELECT w.meter, max(u.at) AS at
      FROM (SELECT meter, first_at, last_at FROM weir.windows
             WHERE next_at IS NULL AND to_at > now() - interval '35 days' AND EXISTS (SELECT FROM quiet)
             UNION ALL
            SELECT meter, first_at, last_at FROM weir.windows WHERE next_at IS NOT NULL AND EXISTS (SELECT FROM quiet)) w,
           LATERAL (VALUES (w.first_at), (w.last_at)) u (at)
     WHERE w.meter IN (SELECT meter FROM quiet) AND u.at BETWEEN now() - interval '35 days' AND now() + interval '1 hour'
     GROUP BY w.meter, date_bin('1 hour', u.at, '2000-01-01Z')
), found (kind, meter, tenant_key, at, number) AS (
    SELECT 'future', meter, tenant_key, max(last_at), count(*)
      FROM recent
     WHERE last_at > now() + interval '1 day' AND written_off IS NULL AND (total <> 0 OR aggregate IN ('unique', 'time_weighted'))
       AND held IS DISTINCT FROM 'future' -- which is named as such
       AND (aggregate <> 'unique' OR from_at > now()) -- a key of the current period is billed at once
     GROUP BY meter, tenant_key
     UNION ALL
    SELECT 'planned', meter, tenant_key, max(last_at), count(*) FROM waiting w WHERE :planned GROUP BY meter, tenant_key
     UNION ALL -- twice its longest pause; a few hours of usage show no rhythm yet
    SELECT 'silent', meter, '', max(at), -- 0 if it may be chance: the meter has had neither a steady day nor a week of hours
           CASE WHEN count(*) >= 24 AND max(pause) < interval '3 hours' OR count(*) >= 7 * 24 THEN count(*) ELSE 0 END
      FROM (SELECT meter, at, at - lag(at) OVER (PARTITION BY meter ORDER BY at) AS pause FROM active) a
     GROUP BY meter
    HAVING now() - max(at) > greatest(2 * max(pause), CASE WHEN count(*) < 6 THEN interval '1 day' ELSE interval '3 hours' END)
     UNION ALL
    SELECT 'max_series', meter, tenant_key, min(from_at), max(series)
      FROM (SELECT meter, tenant_key, from_at,
                   (SELECT count(*) FROM weir.windows a
                     WHERE (a.source, a.tenant_key, a.meter, a.from_at) = (w.source, w.tenant_key, w.meter, w.from_at)) AS series
              FROM waiting w
              JOIN meters m USING (meter)
             GROUP BY w.source, w.tenant_key, w.meter, w.from_at, m.max_series
            HAVING count(*) > m.max_series OR bool_or(held = 'max_series')) crowded
     GROUP BY meter, tenant_key
     UNION ALL -- the common cases: the relay quarantines the items of all of them
    SELECT 'dimension', meter, tenant_key, min(from_at), count(*)
      FROM waiting w
      JOIN meters m USING (meter)
     WHERE w.aggregate <> 'last' AND total <> emitted AND dimensions <> '{}'
       AND coalesce((SELECT r.lanes -> m.exporter ->> 'type' FROM weir.relays r WHERE r.lanes ? m.exporter ORDER BY r.seen_at DESC LIMIT 1),
                    m.exporter) IN (:billing)
       AND EXISTS (SELECT FROM jsonb_each_text(dimensions::jsonb) d WHERE length(d.value) NOT BETWEEN 1 AND 100 OR d.value <> btrim(d.value))
     GROUP BY meter, tenant_key
     UNION ALL
    SELECT 'no_key', meter, tenant_key, max(last_at), count(*)
      FROM recent
     WHERE aggregate = 'unique' AND total = 0
     GROUP BY meter, tenant_key
     UNION ALL
    SELECT warning, meter, tenant_key, max(warned_at), count(*)
      FROM weir.accruals
     WHERE warned_at > now() - interval '7 days' AND meter NOT IN (SELECT meter FROM meters WHERE missing_since IS NOT NULL)
     GROUP BY warning, meter, tenant_key
)
(SELECT kind, meter, tenant_key, at, number, CASE WHEN place = 10 THEN alike - place ELSE 0 END
  FROM (SELECT *, row_number() OVER (PARTITION BY kind ORDER BY number DESC, meter, tenant_key) AS place,
               count(*) OVER (PARTITION BY kind) AS alike
          FROM found
         WHERE NOT EXISTS ( -- free usage raises nothing
               SELECT FROM meters m, weir.payer(found.tenant_key, m.exporter, m.meter, found.at) y
                WHERE m.meter = found.meter AND y.standing = 'free')) f
 WHERE place <= 10
 ORDER BY kind, place)
 UNION ALL -- no finding: readings.go looks at these meters
SELECT 'has_levels', meter, '', now(), 0, 0
  FROM meters m
 WHERE aggregate = 'time_weighted' AND missing_since IS NULL
   AND EXISTS (SELECT FROM weir.accruals a WHERE a.meter = m.meter AND (a.next_at IS NOT NULL OR m.expire_after IS NOT NULL))
