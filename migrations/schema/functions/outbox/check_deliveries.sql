-- The rules for a row of weir.deliveries, which raise what CHECK constraints of these names would. They tie each state
-- to its columns. OFFSET 0 keeps Postgres from setting up the CASE twice.
CREATE OR REPLACE FUNCTION weir.check_deliveries()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
DECLARE
    item   bigint;
    broken text;
BEGIN
    SELECT id, rule
      INTO item, broken
      FROM (SELECT id, CASE
        WHEN num_nonnulls(abandoned_at, abandoned_by, abandon_reason) NOT IN (0, 3)
          OR abandoned_at IS NOT NULL AND state NOT IN ('rejected', 'quarantined')
        THEN 'deliveries_abandoned_check'
        WHEN accepted_at IS NULL AND state IN ('accepted', 'confirmed')
        THEN 'deliveries_accepted_check'
        WHEN attempts NOT BETWEEN 0 AND lease_token
        THEN 'deliveries_attempts_check'
        WHEN (state = 'confirmed') <> (confirmed_at IS NOT NULL)
        THEN 'deliveries_confirmed_check'
        WHEN first_attempt_at IS NULL AND attempts <> 0
        THEN 'deliveries_first_attempt_check'
        WHEN from_state NOT IN ('pending', 'leased', 'accepted', 'confirmed', 'uncertain', 'rejected', 'quarantined')
        THEN 'deliveries_from_state_check'
        WHEN length(last_error) > 300
        THEN 'deliveries_last_error_check'
        WHEN num_nonnulls(lease_owner, lease_expires_at) <> CASE state WHEN 'leased' THEN 2 ELSE 0 END
        THEN 'deliveries_lease_check'
        WHEN (state = 'quarantined') <> (quarantine_reason IS NOT NULL)
        THEN 'deliveries_quarantined_check'
        WHEN last_error IS NULL AND state IN ('uncertain', 'rejected')
        THEN 'deliveries_reason_check'
        WHEN state NOT IN ('pending', 'leased', 'accepted', 'confirmed', 'uncertain', 'rejected', 'quarantined')
        THEN 'deliveries_state_check'
        WHEN least(next_attempt_at, first_attempt_at, lease_expires_at, accepted_at, confirmed_at, abandoned_at) < '2000-01-01Z'
          OR greatest(next_attempt_at, first_attempt_at, lease_expires_at, accepted_at, confirmed_at, abandoned_at) > '2999-12-31Z'
        THEN 'deliveries_times_check'
        END AS rule FROM written OFFSET 0) w
     WHERE rule IS NOT NULL;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    RAISE EXCEPTION 'new row for relation "deliveries" violates check constraint "%"', broken
        USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'deliveries', CONSTRAINT = broken,
              DETAIL = format('id is %s.', item);
END
$function$;
