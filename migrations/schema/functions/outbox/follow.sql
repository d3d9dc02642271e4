-- Before a statement's first row: moves the sequence if it stands behind the ids that are there.
--
-- Under SERIALIZABLE, reading the highest id conflicts with every other producer. So it is read only if the sequence is
-- unused, as after a subscription. Otherwise the item that a relay sent last stands in for it, and weir.stage_item()
-- notices an id that is taken.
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
    dated   timestamptz;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'BEFORE' THEN
        RAISE EXCEPTION 'weir.follow() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF current_setting('transaction_isolation') <> 'serializable' THEN
        SELECT id, inserted_at INTO highest, dated FROM weir.outbox ORDER BY id DESC LIMIT 1;
    ELSIF pg_relation_size('weir.outbox') > 0 AND pg_sequence_last_value('weir.outbox_id_seq') IS NULL THEN
        SELECT id, inserted_at INTO highest, dated FROM weir.outbox ORDER BY id DESC LIMIT 1;
    ELSE
        SELECT id, accepted_at
          INTO highest, dated
          FROM weir.deliveries
         WHERE accepted_at IS NOT NULL AND confirmed_at IS NULL
         ORDER BY accepted_at DESC
         LIMIT 1;
    END IF;
    IF (dated > now() - interval '24 hours') IS NOT TRUE THEN -- later items may be packed
        highest := greatest(highest, weir.last_packed_id());
    END IF;
    IF highest <= pg_sequence_last_value('weir.outbox_id_seq') THEN -- needs no query, but is NULL before the first draw
        RETURN NULL;
    ELSIF highest > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq) THEN
        PERFORM weir.pass_ids();
    END IF;
    RETURN NULL;
END
$function$;
