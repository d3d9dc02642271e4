-- Records in weir.attempts that an attempt's lease expired without an outcome. A relay that was killed can't record
-- that, so the claim that takes its item over does. This record must never make the claim fail or wait, so the lock is
-- NOWAIT, and errors become warnings.
CREATE OR REPLACE FUNCTION weir.note_takeover(expired weir.deliveries)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    LOCK TABLE weir.attempts IN ROW EXCLUSIVE MODE NOWAIT;
    INSERT INTO weir.attempts (item_id, lease_token, number, may_have_arrived, outcome, exporter, relay)
    SELECT expired.id, expired.lease_token,
           coalesce(max(number) FILTER (WHERE lease_token = expired.lease_token), max(number) + 1, 1),
           true, 'lost', expired.exporter, expired.lease_owner
      FROM weir.attempts
     WHERE item_id = expired.id;
EXCEPTION WHEN OTHERS THEN
    RAISE WARNING 'weir.attempts: the takeover of item % is not recorded: %', expired.id, SQLERRM;
END
$function$;
