-- Returns an id for a row that a trigger inserts in the application's transaction. A sequence would change lastval(),
-- from which the application may take the id of its own row. A transaction's ids count up from a random number of 62 bits.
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
