-- Refuses a DELETE or TRUNCATE that removes only one of an item's two rows, in weir.outbox and weir.deliveries. Both
-- must be removed by the same statement, as retention does.
--
-- Tests use TRUNCATE to start over. So a TRUNCATE also deletes the packed items, and lets the application's outbox
-- tables use their keys again.
CREATE OR REPLACE FUNCTION weir.keep_together()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    torn bigint;
BEGIN
    IF TG_RELID NOT IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass) OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.keep_together() belongs to weir''s tables alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_OP = 'TRUNCATE' THEN
        UPDATE weir.outbox_tables SET moved_keys = '{}' WHERE moved_keys <> '{}';
        DELETE FROM weir.packs; -- not TRUNCATE, since the statement may name these tables too
        DELETE FROM weir.packed_ids;
        DELETE FROM weir.packed_identities;
        SELECT id INTO torn FROM weir.outbox LIMIT 1;
        IF NOT FOUND THEN
            SELECT id INTO torn FROM weir.deliveries LIMIT 1;
        END IF;
    ELSIF TG_RELID = 'weir.outbox'::regclass THEN
        SELECT r.id INTO torn FROM removed r
         CROSS JOIN LATERAL (SELECT FROM weir.deliveries d WHERE d.id = r.id LIMIT 1) d LIMIT 1;
    ELSE
        SELECT r.id INTO torn FROM removed r
         CROSS JOIN LATERAL (SELECT FROM weir.outbox o WHERE o.id = r.id LIMIT 1) o
         WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = r.id OFFSET 0) -- weir.unpack replaces rows
         LIMIT 1;
    END IF;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.%: this would remove only one of the two rows of item %, which are in weir.outbox and weir.deliveries', TG_TABLE_NAME, torn
            USING ERRCODE = 'restrict_violation',
                  HINT = 'To clean a test database, leave the schema weir out, and run weir test reset. '
                         'Elsewhere, use weir abandon to give items up, and weir gc to remove them.';
    END IF;
    RETURN NULL;
END
$function$;
