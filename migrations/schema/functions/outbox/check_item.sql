-- Raises what is wrong with the id, time, names or size of a new row of weir.outbox.
CREATE OR REPLACE FUNCTION weir.check_item(item record)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
    flaw   record;
BEGIN
    -- Ids and times are the database's. Only who owns the schema may bring others, to restore rows.
    IF (item.id > (SELECT last_value FROM weir.outbox_id_seq)
        OR item.inserted_at NOT BETWEEN now() - interval '1 minute' AND clock_timestamp() + interval '1 minute')
       AND NOT pg_has_role(caller, (SELECT relowner FROM pg_class WHERE oid = 'weir.outbox'::regclass), 'MEMBER')
       AND NOT EXISTS (SELECT FROM weir.removals WHERE merged_in = pg_current_xact_id()) THEN -- weir.unpack does too
        RAISE EXCEPTION 'weir.outbox: id and inserted_at are given by the database'
            USING ERRCODE = 'insufficient_privilege', HINT = 'Leave both columns out.';
    END IF;
    IF item.inserted_at < now() - interval '1 minute' THEN
        PERFORM nextval('weir.reopenings'); -- a restored row may have an old id: see weir.item_epoch()
    END IF;
    SELECT name, weir.flaw(value) AS why
      INTO flaw
      FROM (VALUES ('tenant_key', item.tenant_key), ('subject_kind', item.subject_kind), ('subject_ref', item.subject_ref),
                   ('destination_account', item.destination_account), ('mapping_version', item.mapping_version),
                   ('order_key', item.order_key), ('source', item.source)) t (name, value)
     WHERE weir.flaw(value) IS NOT NULL
     LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.outbox: % %', flaw.name, flaw.why
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = flaw.name,
                  DETAIL = format('%s is %s.', flaw.name, to_json(left(to_jsonb(item) ->> flaw.name, 100))),
                  HINT = 'Names of items are compared byte by byte: clean the text where it comes from.';
    END IF;
    IF octet_length(item.payload::text) > 1048576 THEN
        RAISE EXCEPTION 'weir.outbox: payload has % bytes as text, at most 1048576 fit', octet_length(item.payload::text)
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                  DETAIL = format('subject_ref is %s.', to_json(left(item.subject_ref, 100))),
                  HINT = 'Keep in it what the provider is told, and nothing else.';
    END IF;
END
$function$;
