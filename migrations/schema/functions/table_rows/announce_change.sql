-- Tells triggers that a relay or a person is about to change rows of weir.spans or weir.waiting_usage, which triggers
-- change too. It uses a sequence, whose value every snapshot sees at once. See weir.record_statement.
CREATE OR REPLACE FUNCTION weir.announce_change()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '250ms'
AS $function$
DECLARE
    own bigint := pg_current_xact_id()::text;
BEGIN
    IF pg_sequence_last_value('weir.announced_change') = own THEN
        RETURN;
    END IF;
    PERFORM setval('weir.announced_change', own);
    BEGIN -- A trigger that has just looked gets time to finish. It keeps its lock until its transaction ends.
        PERFORM pg_advisory_xact_lock(hashtextextended('weir.announced_change', 0));
    EXCEPTION WHEN lock_not_available THEN
    END;
END
$function$;
