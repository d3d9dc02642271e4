-- Returns the usage that the change of a row from o to n bills. These are the rules for events and counters.
-- It has its caller's search path, since setting one would slow down each write.
CREATE OR REPLACE FUNCTION weir.difference(o weir.reading, n weir.reading, moment timestamp with time zone)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
AS $function$
DECLARE
    moved boolean; -- the usage belongs to another tenant, time or series now
BEGIN
    IF o.value IS NOT NULL AND o.until IS NULL AND NOT weir.recordable(o) THEN
        DELETE FROM weir.waiting_usage
         WHERE id = (SELECT id FROM weir.waiting_usage
                      WHERE usage ->> 'key' = o.key COLLATE "C" AND meter = o.meter
                        AND usage -> 'value' = to_jsonb(o.value) AND reason = 'invalid'
                      LIMIT 1 FOR UPDATE SKIP LOCKED);
        IF FOUND OR o.tenant_key IS NOT NULL THEN -- it was never billed
            o := NULL;
        END IF;
    END IF;
    IF o.at < o.began THEN
        RETURN NULL;
    END IF;
    moved := o.tenant_key IS NOT NULL
         AND ((o.tenant_key, o.at, o.dimensions) IS DISTINCT FROM (n.tenant_key, n.at, n.dimensions)
              OR n.kind IN ('sum', 'count') AND o.key <> n.key); -- so that a key's usage adds up to its row's
    IF n.kind LIKE '%counters' THEN
        moved := false;
        IF o.until = n.until OR n.kind <> 'counters' AND n.until IS NOT NULL AND o.value > coalesce(n.value, 0) THEN
            RETURN NULL; -- outside the filter nothing counts, and a restarting counter pauses
        ELSIF n.kind = 'counters' AND n.until IS NOT NULL THEN -- only a person can tell a refund from a pause
            n.value := 0;
        ELSIF n.kind = 'counters' AND o.until IS NOT NULL AND o.value <> 0 THEN
            o.value := 0;
            n.reason := 'reset';
        END IF;
        n.until := NULL;
        IF n.kind = 'counters' AND o.value > 0 AND coalesce(n.value, 0) BETWEEN 0 AND o.value / 100 THEN
            n.reason := 'reset';
        ELSIF n.kind <> 'counters' AND o.value > coalesce(n.value, 0) THEN -- a small fall may be a correction
            n.reason := CASE WHEN n.value > o.value / 2 THEN 'reset' ELSE n.reason END;
            o.value := 0;
        END IF;
    ELSIF moved AND o.value IS NOT NULL AND weir.recordable(n) THEN -- what is invoiced stays where it is
        moved := (SELECT ends FROM weir.period(o.tenant_key, o.meter, o.at)) > moment;
    END IF;

    IF n.kind IN ('max', 'unique', 'last', 'time_weighted') THEN
        IF n.kind IN ('last', 'time_weighted') AND o.value <> n.value AND NOT moved THEN
            n.reason := 'level';
            n.at := moment;
        END IF;
        RETURN CASE WHEN moved OR (o.value, o.key) IS DISTINCT FROM (n.value, n.key) THEN ARRAY[n] END;
    ELSIF moved OR abs(n.value) >= 1e29 THEN
        o.value := -o.value;
        RETURN ARRAY[o, n];
    END IF;
    n.value := coalesce(n.value, 0) - coalesce(o.value, 0);
    RETURN ARRAY[n];
END
$function$;
