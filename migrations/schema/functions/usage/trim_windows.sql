-- Removes up to 10,000 windows that ended before keep, the oldest first, and returns how many. Each has emitted
-- everything, and none of its items waits for the provider or for a person.
--
-- A window stays for at least 36 days, whatever keep says. A late row begins a removed window again, at its first
-- revision: providers refuse usage that is so old, and nothing is billed twice.
CREATE OR REPLACE FUNCTION weir.trim_windows(keep interval)
 RETURNS integer
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    before  timestamptz := clock_timestamp() - greatest(keep, interval '36 days');
    removed integer;
BEGIN
    DELETE FROM weir.written_off_strays WHERE last_at < before;
    DELETE FROM weir.waiting_usage WHERE id = ANY (ARRAY(SELECT id FROM weir.large_events WHERE state <> 'waiting' AND at < before));
    IF NOT EXISTS (SELECT FROM weir.windows WHERE next_at IS NULL AND to_at < before) THEN
        RETURN 0;
    END IF;
    WITH unsettled AS MATERIALIZED (
        SELECT o.tenant_key, regexp_match(o.subject_ref, '^([a-z0-9_]+?)/(.+?)/(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)/') AS named
          FROM (SELECT id FROM weir.deliveries WHERE open
                 UNION ALL
                SELECT id FROM weir.deliveries WHERE attention) d
          JOIN weir.outbox o ON o.id = d.id
         WHERE o.subject_kind = 'window'
    ), old AS MATERIALIZED (
        SELECT *
          FROM weir.windows w
         WHERE next_at IS NULL
           AND to_at < before
           AND NOT EXISTS (SELECT FROM unsettled u
                            WHERE u.tenant_key = w.tenant_key AND u.named[1] = w.source AND u.named[2] = w.meter
                              AND u.named[3]::timestamptz = date_trunc('second', w.from_at))
           AND CASE WHEN aggregate IN ('max', 'unique')
                    THEN (SELECT p.ends + CASE WHEN p.assumed THEN interval '1 year' ELSE '0' END < before FROM weir.period(w.tenant_key, w.meter, w.last_at) p)
                    WHEN aggregate = 'last'
                    THEN EXISTS (SELECT FROM weir.windows o
                                  WHERE (o.tenant_key, o.meter, o.dimensions) = (w.tenant_key, w.meter, w.dimensions) AND o.aggregate = 'last' AND o.from_at > w.from_at)
                      OR total = 0 AND NOT EXISTS (SELECT FROM weir.windows o
                                  WHERE (o.tenant_key, o.meter, o.dimensions) = (w.tenant_key, w.meter, w.dimensions) AND o.aggregate = 'last' AND o.last_at < w.last_at)
                    ELSE true END
           -- After a change of price, a period needs to know what its earlier lines bill.
           AND (aggregate IN ('last', 'max', 'unique') AND last_at > before - interval '1 year' AND (
                SELECT max(at) FILTER (WHERE effect = 'period' AND at <= before)
                       <= least(last_at, coalesce(max(at) FILTER (WHERE effect <> 'period'), '-infinity'))
                  FROM weir.edges e, coalesce(kinds ->> meter, kind) effect
                 WHERE e.tenant_key = w.tenant_key AND (meter = ANY (meters)) IS NOT FALSE)) IS NOT TRUE
         ORDER BY to_at
         LIMIT 10000
           FOR UPDATE SKIP LOCKED
    ), gone AS (
        DELETE FROM weir.windows w
         USING old o
         WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (o.source, o.tenant_key, o.meter, o.from_at, o.dimensions)
     RETURNING w.*
    ), keys AS (
        DELETE FROM weir.seen s
         USING old o
         WHERE o.aggregate = 'unique'
           AND (s.source, s.tenant_key, s.meter, s.from_at, s.dimensions) = (o.source, o.tenant_key, o.meter, o.from_at, o.dimensions)
    ), noted AS (
        INSERT INTO weir.past_windows AS p (source, meter, windows, rows, value, total, emitted, corrected)
        SELECT source, meter, count(*), sum(rows), sum(value), coalesce(sum(total) FILTER (WHERE aggregate <> 'last'), 0),
               coalesce(sum(emitted) FILTER (WHERE aggregate <> 'last'), 0), sum(corrected)
          FROM gone
         GROUP BY source, meter
            ON CONFLICT (source, meter) DO UPDATE
           SET windows = p.windows + excluded.windows,
               rows = p.rows + excluded.rows,
               value = p.value + excluded.value,
               total = p.total + excluded.total,
               emitted = p.emitted + excluded.emitted,
               corrected = p.corrected + excluded.corrected
    )
    SELECT count(*) INTO removed FROM gone;
    RETURN removed;
END
$function$;
