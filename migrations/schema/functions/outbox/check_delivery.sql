-- A trigger that runs before each write of weir.deliveries. For speed, the three usual writes skip it: enqueuing an
-- item, claiming a pending item, and accepting an item.
--
-- It checks that the columns fit the state, and raises the same errors as CHECK constraints with these names would.
-- Then it computes the columns open and attention, keeps weir.attention up to date, and records the takeover of an
-- expired lease.
CREATE OR REPLACE FUNCTION weir.check_delivery()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    broken text;
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.check_delivery() belongs to weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    broken := CASE
        WHEN num_nonnulls(NEW.abandoned_at, NEW.abandoned_by, NEW.abandon_reason) NOT IN (0, 3)
          OR NEW.abandoned_at IS NOT NULL AND NEW.state NOT IN ('rejected', 'quarantined')
        THEN 'deliveries_abandoned_check'
        WHEN NEW.accepted_at IS NULL AND NEW.state IN ('accepted', 'confirmed')
        THEN 'deliveries_accepted_check'
        WHEN NEW.attempts NOT BETWEEN 0 AND NEW.lease_token
        THEN 'deliveries_attempts_check'
        WHEN (NEW.state = 'confirmed') <> (NEW.confirmed_at IS NOT NULL)
        THEN 'deliveries_confirmed_check'
        WHEN NEW.first_attempt_at IS NULL AND NEW.attempts <> 0
        THEN 'deliveries_first_attempt_check'
        WHEN NEW.from_state NOT IN ('pending', 'leased', 'accepted', 'confirmed', 'uncertain', 'rejected', 'quarantined')
        THEN 'deliveries_from_state_check'
        WHEN length(NEW.last_error) > 300
        THEN 'deliveries_last_error_check'
        WHEN num_nonnulls(NEW.lease_owner, NEW.lease_expires_at) <> CASE NEW.state WHEN 'leased' THEN 2 ELSE 0 END
        THEN 'deliveries_lease_check'
        WHEN (NEW.state = 'quarantined') <> (NEW.quarantine_reason IS NOT NULL)
        THEN 'deliveries_quarantined_check'
        WHEN NEW.last_error IS NULL AND NEW.state IN ('uncertain', 'rejected')
        THEN 'deliveries_reason_check'
        WHEN NEW.state NOT IN ('pending', 'leased', 'accepted', 'confirmed', 'uncertain', 'rejected', 'quarantined')
        THEN 'deliveries_state_check'
        WHEN least(NEW.next_attempt_at, NEW.first_attempt_at, NEW.lease_expires_at, NEW.accepted_at, NEW.confirmed_at,
                   NEW.abandoned_at) < '2000-01-01Z'
          OR greatest(NEW.next_attempt_at, NEW.first_attempt_at, NEW.lease_expires_at, NEW.accepted_at, NEW.confirmed_at,
                      NEW.abandoned_at) > '2999-12-31Z'
        THEN 'deliveries_times_check'
    END;
    IF broken IS NOT NULL THEN
        RAISE EXCEPTION 'new row for relation "deliveries" violates check constraint "%"', broken
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'deliveries', CONSTRAINT = broken,
                  DETAIL = format('id is %s.', NEW.id);
    END IF;

    NEW.open := NEW.state IN ('pending', 'leased');
    NEW.attention := NEW.state IN ('uncertain', 'rejected', 'quarantined') AND NEW.abandoned_at IS NULL;
    IF current_setting('session_replication_role') = 'replica' THEN -- logical replication copies the other tables too
        RETURN NEW;
    ELSIF OLD.attention OR NEW.attention THEN
        PERFORM weir.move_attention(NEW);
    ELSIF OLD.lease_owner IS NOT NULL AND NEW.lease_token <> OLD.lease_token THEN
        PERFORM weir.note_takeover(OLD);
    END IF;
    RETURN NEW;
END
$function$;
