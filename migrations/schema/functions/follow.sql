-- Before a statement's first row: after a cutover or a restore the sequence may stand behind the ids that are there.
-- It goes well past them, since rows may still be on their way from the old home.
CREATE OR REPLACE FUNCTION weir.follow()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    highest bigint;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'BEFORE' THEN
        RAISE EXCEPTION 'weir.follow() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    SELECT id INTO highest FROM weir.outbox ORDER BY id DESC LIMIT 1;
    IF highest <= pg_sequence_last_value('weir.outbox_id_seq') THEN -- needs no query, but is NULL before the first draw
        RETURN NULL;
    ELSIF highest > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq) THEN
        LOCK TABLE weir.outbox IN SHARE UPDATE EXCLUSIVE MODE; -- keeps out others who are here, and nobody else
        PERFORM setval('weir.outbox_id_seq', last + 1000000)
           FROM (SELECT max(id) AS last FROM weir.outbox) o
          WHERE last > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq);
    END IF;
    RETURN NULL;
END
$function$;
