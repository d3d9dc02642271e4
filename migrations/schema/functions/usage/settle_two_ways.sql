-- Answers the question that weir.two_ways has for a meter, and has its held windows tried again. It returns the copies
-- that were recorded before a time, by tenant, or nothing if nothing is asked. A row without a tenant stands for none.
--
-- If the events are the same, each copy gets a correction. So a window drops what it holds of them, takes back what it
-- has sent, and still bills the events that took only one way. If there are later copies, the meter stays held.
CREATE OR REPLACE FUNCTION weir.settle_two_ways(meter_name text, same boolean, before timestamp with time zone)
 RETURNS TABLE(tenant text, events bigint, amount numeric)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
DECLARE
    asked weir.two_ways;
BEGIN
    SELECT * INTO asked FROM weir.two_ways WHERE meter = meter_name AND since < before FOR UPDATE;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    RETURN QUERY
    WITH copies AS MATERIALIZED (
        SELECT DISTINCT ON (n) e.*
          FROM weir.match_ways((SELECT m FROM weir.meters m WHERE meter = meter_name AND aggregate IN ('sum', 'count')
                                 ORDER BY valid_from DESC LIMIT 1),
                               asked.tables, asked.since, pg_snapshot_xmax(pg_current_snapshot()), sampled => false) e
         WHERE doubled
    ), corrected AS (
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions)
        SELECT tenant_key, meter_name, -value, at, dimensions FROM copies WHERE same AND recorded_at < before
    ), answered AS (
        UPDATE weir.two_ways
           SET answered_to = CASE WHEN same THEN before ELSE 'infinity' END,
               since = CASE WHEN same AND EXISTS (SELECT FROM copies WHERE recorded_at >= before) THEN before END
         WHERE meter = meter_name
    ), sums AS (
        SELECT tenant_key, count(*) AS events, sum(quantity) AS amount FROM copies WHERE recorded_at < before GROUP BY 1
    )
    SELECT sums.* FROM (SELECT) one LEFT JOIN sums ON true;

    INSERT INTO weir.flushes (tenant_key, edge) VALUES ('', 'infinity');
END
$function$;
