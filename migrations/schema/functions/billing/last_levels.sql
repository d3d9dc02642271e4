-- The latest window of each series of a tenant's last values, among those that begin by a moment and have all their
-- usage before a bound. The window is NULL for a series that has none. The tenant's level is the sum of level, which is
-- 0 for a series that another list of dimensions has ended. This is its only definition.
CREATE OR REPLACE FUNCTION weir.last_levels(tenant text, meter_name text, moment timestamp with time zone, bound timestamp with time zone)
 RETURNS TABLE(series text, latest weir.windows, level numeric, newest boolean)
 LANGUAGE sql
 STABLE ROWS 2
AS $function$
WITH RECURSIVE windows AS NOT MATERIALIZED (
    SELECT *, w AS whole FROM weir.windows w WHERE tenant_key = tenant AND meter = meter_name AND aggregate = 'last'
), list (series) AS (
    SELECT min(dimensions) FROM windows
     UNION ALL
    SELECT (SELECT min(dimensions) FROM windows WHERE dimensions > series) FROM list WHERE series IS NOT NULL
)
SELECT series, whole, CASE WHEN names <> first_value(names) OVER age THEN 0 ELSE total END, row_number() OVER age = 1
  FROM list
  LEFT JOIN LATERAL ( -- One that was counted without an edge begins earlier in the hour, but may have the later level.
       SELECT * FROM windows
        WHERE dimensions = series AND from_at <= moment AND last_at < bound
          AND from_at >= (SELECT date_trunc('hour', from_at, 'UTC') FROM windows
                           WHERE dimensions = series AND from_at <= moment AND last_at < bound
                           ORDER BY from_at DESC
                           LIMIT 1)
        ORDER BY last_at DESC, rows = 0, from_at DESC
        LIMIT 1) w ON true
 WHERE series IS NOT NULL
WINDOW age AS (ORDER BY last_at DESC NULLS LAST, rows = 0)
$function$;
