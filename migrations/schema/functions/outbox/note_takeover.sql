-- A relay that was killed records nothing, so the claim that takes its item over does. That claim must neither fail
-- nor wait for the sake of history.
CREATE OR REPLACE FUNCTION weir.note_takeover()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.note_takeover() is for weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    BEGIN
        LOCK TABLE weir.attempts IN ROW EXCLUSIVE MODE NOWAIT;
        INSERT INTO weir.attempts (item_id, lease_token, number, may_have_arrived, outcome, exporter, relay)
        SELECT OLD.id, OLD.lease_token, coalesce(max(number) FILTER (WHERE lease_token = OLD.lease_token), max(number) + 1, 1),
               true, 'lost', OLD.exporter, OLD.lease_owner
          FROM weir.attempts
         WHERE item_id = OLD.id;
    EXCEPTION WHEN OTHERS THEN
        RAISE WARNING 'weir.attempts: the takeover of item % is not recorded: %', OLD.id, SQLERRM;
    END;
    RETURN NULL;
END
$function$;
