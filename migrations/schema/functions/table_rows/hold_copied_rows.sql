-- Leaves inserted events that wait as late to a person if they seem to be billed, although their keys don't say so.
-- There are two signs, and each must hold for most of a tenant's late rows:
--
--   twins    billed rows have their tenant, value and time, as after a copy with new ids. Whole seconds recur by chance,
--            so it takes three times with a fraction
--   windows  they are from before complete_from, and lie among the tenant's counted usage. One of them has the very
--            time of a window's first or last row. It takes more than 20
CREATE OR REPLACE FUNCTION weir.hold_copied_rows(m weir.followed_meters, complete_from timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    copies bigint[];
BEGIN
    WITH signs AS MATERIALIZED (
        SELECT id, r.at, r.tenant_key, counted.is_end,
               r.at <> date_trunc('second', r.at) AND EXISTS (
                   SELECT FROM (SELECT * FROM weir.billed_rows WHERE at = r.at LIMIT 20) b
                    WHERE b.tenant_hash = hashtext(m.meter || ' ' || r.tenant_key) AND b.value = r.value) AS has_twin
          FROM weir.waiting_usage w, jsonb_populate_record(NULL::weir.reading, usage) r, LATERAL (
               SELECT bool_or(r.at = last_at OR r.at IS NOT DISTINCT FROM first_at) AS is_end -- NULL: no window covers it
                 FROM weir.windows
                WHERE r.at < complete_from AND (source, tenant_key, meter) = ('usage', r.tenant_key, m.meter)
                  AND from_at BETWEEN r.at - interval '1 hour' AND r.at
                  AND r.at BETWEEN coalesce(first_at, from_at) AND last_at) counted
         WHERE (w.source, w.meter, w.reason) = (m.source, m.meter, 'late') AND was IS NULL AND r.inserted
    ), judged AS (
        SELECT id, at, has_twin AND avg(has_twin::int) OVER tenant > 0.5 AS by_twin,
               is_end IS NOT NULL AND bool_or(is_end) OVER tenant AND avg((is_end IS NOT NULL)::int) OVER tenant > 0.5 AS by_window
          FROM signs
        WINDOW tenant AS (PARTITION BY tenant_key)
    )
    SELECT array_agg(id) INTO copies
      FROM judged
     WHERE by_twin OR by_window
    HAVING count(DISTINCT at) FILTER (WHERE by_twin) >= 3 OR count(*) > 20;
    IF copies IS NOT NULL THEN
        PERFORM weir.announce_change();
        UPDATE weir.waiting_usage SET reason = 'loaded', usage = usage || '{"cause": "copied"}' WHERE id = ANY (copies);
    END IF;
END
$function$;
