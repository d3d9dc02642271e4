CREATE OR REPLACE FUNCTION weir.next_id()
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    id bigint := nullif(current_setting('weir.last_id', true), '');
BEGIN
    IF id IS NULL THEN -- random() would disturb an application that uses setseed()
        id := abs(uuid_hash_extended(gen_random_uuid(), 0) / 2);
    END IF;
    RETURN set_config('weir.last_id', (id + 1)::text, true);
END
$function$;

-- Its value is the transaction of the latest weir.announce_change.
CREATE SEQUENCE IF NOT EXISTS weir.announced_change;
ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS resolved jsonb, ADD COLUMN IF NOT EXISTS special jsonb, ADD COLUMN IF NOT EXISTS misread text;
ALTER TABLE weir.compared_rows ADD COLUMN IF NOT EXISTS written_by xid;
ALTER TABLE weir.compared_rows ADD COLUMN IF NOT EXISTS filled bigint;
ALTER TABLE weir.row_shares ADD COLUMN IF NOT EXISTS inserted boolean;

-- weir:after-objects

ALTER TABLE weir.waiting_usage ALTER id DROP IDENTITY IF EXISTS;

ALTER TABLE weir.waiting_usage ALTER id SET DEFAULT weir.next_id();

ALTER TABLE weir.tallies ALTER id DROP IDENTITY IF EXISTS;

ALTER TABLE weir.tallies ALTER id SET DEFAULT weir.next_id();

DO $$
DECLARE
    owner regrole := (SELECT relowner FROM pg_class WHERE oid = 'weir.followed_meters'::regclass);
    own   regrole := (SELECT oid FROM pg_roles WHERE rolname = current_user);
    step  text;
BEGIN
    -- If an administrator migrates, the new objects go to the owner of the old ones, whose functions must use them.
    FOR step IN
        SELECT format('ALTER ROUTINE %s OWNER TO %s', oid::regprocedure, owner)
          FROM pg_proc
         WHERE pronamespace = 'weir'::regnamespace AND proowner = own AND own <> owner
           AND (NOT prosecdef OR NOT EXISTS (SELECT FROM pg_trigger WHERE tgfoid = pg_proc.oid))
         UNION ALL
        SELECT format('ALTER TABLE %s OWNER TO %s', oid::regclass, owner)
          FROM pg_class
         WHERE relnamespace = 'weir'::regnamespace AND relowner = own AND own <> owner
           AND (relkind = 'r' OR relname = 'announced_change')
    LOOP
        EXECUTE step;
    END LOOP;
END
$$;
