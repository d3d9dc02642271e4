-- Returns the id for a new row of weir.outbox. After a move to another database or a restore, the sequence may be
-- behind the ids of existing items. Then this function advances the sequence and takes a new id from it. It advances
-- the sequence a million past the highest id, since more rows may still be arriving from the former database.
--
-- It is called for a session's first row, for an id that doesn't closely follow the last checked one, and for an id
-- that is already in use (is_taken).
CREATE OR REPLACE FUNCTION weir.check_id(given bigint, is_taken boolean)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    mark     bigint := weir.id_check_token(0); -- must be read before the queries below
    is_drawn boolean; -- the id came from the sequence; false if the INSERT gave it, as a restore does
    highest  bigint;
    dated    timestamptz;
BEGIN
    BEGIN
        is_drawn := given = currval('weir.outbox_id_seq');
    EXCEPTION WHEN object_not_in_prerequisite_state THEN
        is_drawn := false;
    END;
    IF is_taken AND NOT is_drawn THEN
        RAISE EXCEPTION 'weir.outbox: another item has the id %', given
            USING ERRCODE = 'unique_violation', SCHEMA = 'weir', TABLE = 'deliveries', CONSTRAINT = 'deliveries_pkey';
    ELSIF NOT is_drawn THEN
        highest := given;
        dated := now();
    ELSIF current_setting('transaction_isolation') <> 'serializable' OR is_taken
          OR given = 1 AND pg_relation_size('weir.outbox') > 0 THEN
        SELECT id, inserted_at INTO highest, dated FROM weir.outbox ORDER BY id DESC LIMIT 1;
    ELSE -- Under SERIALIZABLE, reading the highest id would conflict with every other producer. Use the last accepted item instead.
        SELECT id, accepted_at
          INTO highest, dated
          FROM weir.deliveries
         WHERE accepted_at IS NOT NULL AND confirmed_at IS NULL
         ORDER BY accepted_at DESC
         LIMIT 1;
    END IF;
    IF (dated > now() - interval '24 hours') IS NOT TRUE THEN -- items with higher ids may have been packed
        highest := greatest(highest, weir.last_packed_id());
    END IF;

    IF highest > coalesce(pg_sequence_last_value('weir.outbox_id_seq'), 0) THEN
        LOCK TABLE weir.outbox IN SHARE UPDATE EXCLUSIVE MODE; -- blocks other callers, but no reads or writes
        PERFORM setval('weir.outbox_id_seq', last + 1000000)
           FROM (SELECT greatest(max(id), weir.last_packed_id(), highest) AS last FROM weir.outbox) o
          WHERE last > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq);
    END IF;
    IF is_drawn THEN
        IF is_taken OR highest >= given THEN
            given := nextval('weir.outbox_id_seq');
        END IF;
        PERFORM set_config('weir.checked_id', (given # mark)::text, false);
    END IF;
    RETURN given;
END
$function$;
