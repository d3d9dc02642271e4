-- Reports whether a trigger may fail on a row that a relay has changed since this transaction's snapshot.
CREATE OR REPLACE FUNCTION weir.may_meet_relay()
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
DECLARE
    announced xid8;
BEGIN
    IF current_setting('transaction_isolation') NOT IN ('repeatable read', 'serializable') THEN
        RETURN false;
    END IF;
    IF NOT pg_try_advisory_xact_lock_shared(hashtextextended('weir.announced_change', 0)) THEN
        RETURN true;
    END IF;
    announced := pg_sequence_last_value('weir.announced_change')::text;
    RETURN announced IS NOT NULL AND NOT pg_visible_in_snapshot(announced, pg_current_snapshot());
END
$function$;
