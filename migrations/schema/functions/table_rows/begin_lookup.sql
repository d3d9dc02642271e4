-- Makes a lookup give way to a lock, with the error lock_not_available. The caller then restores lock_timeout.
-- The changes of spans depend on their order, so they also give way to those that have met a lock before.
CREATE OR REPLACE FUNCTION weir.begin_lookup(name text, kind text)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF kind = 'span' AND pg_trigger_depth() > 0 THEN
        IF EXISTS (SELECT FROM weir.waiting_usage WHERE reason = 'locked' AND source = name AND columns IS NOT NULL) THEN
            RAISE lock_not_available;
        END IF;
    END IF;
    RETURN set_config('lock_timeout', '10ms', true);
END
$function$;
