-- Tells the next audit of usage in which hours windows have changed. Each transaction has notes of its own, so none waits
-- for another. Counting doesn't depend on them: if a note is missing, the audit's sums differ, and it reads all hours.
CREATE OR REPLACE FUNCTION weir.note_hours()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '50ms'
 SET jit TO 'off'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.windows'::regclass THEN
        RAISE EXCEPTION 'weir.note_hours() belongs to weir.windows alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF NOT EXISTS (SELECT FROM changed) THEN
        RETURN NULL;
    END IF;
    BEGIN
        INSERT INTO weir.ledger (hour, meter, entry, amount)
        SELECT date_bin('1 hour', from_at, '2000-01-01Z'), min(meter), 'changed by ' || pg_current_xact_id(), 0
          FROM changed
         WHERE EXISTS (SELECT FROM weir.audits WHERE kind = 'usage' AND next_at > now() - interval '7 days') -- or nobody removes them
         GROUP BY 1
            ON CONFLICT DO NOTHING;
    EXCEPTION WHEN OTHERS THEN
        NULL;
    END;
    RETURN NULL;
END
$function$;
