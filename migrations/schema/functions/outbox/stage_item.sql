-- Does for one row what weir.stage() does, without reading where other producers write. Under SERIALIZABLE such a read
-- locks a page of an index, and unrelated transactions then fail each other. A unique index answers through ON CONFLICT
-- without that lock, and also knows what the snapshot doesn't.
--
-- With skip, an item that is there with another payload is no error: the new row is taken back, and the result is false.
CREATE OR REPLACE FUNCTION weir.stage_item(item record, skip boolean)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    twin   record;
    probe  tid; -- our own row in weir.removed_items, which proves that there is no other
    hash   bigint := hashtextextended(encode(item.identity, 'hex'), 0);
    staged boolean;
    reason text := item.quarantine_reason;
    error  text;
BEGIN
    PERFORM weir.check_item(item);
    LOOP
        INSERT INTO weir.deliveries (id, identity_hash, exporter, state, order_key, source)
        VALUES (item.id, hash, item.exporter, 'pending', item.order_key,
                CASE WHEN item.order_key IS NULL THEN item.source ELSE coalesce(item.source, '') END)
            ON CONFLICT DO NOTHING;
        staged := FOUND;
        EXIT WHEN staged;
        IF EXISTS (SELECT FROM weir.deliveries WHERE id = item.id) THEN
            PERFORM weir.pass_ids();
            RAISE EXCEPTION 'weir.outbox: id % is taken, since the sequence stood behind', item.id
                USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
        END IF;
        SELECT o.id, o.payload INTO twin FROM weir.by_identity(item.identity) o LIMIT 1;
        EXIT WHEN FOUND;
        hash := hash + 1; -- another identity has this one: see weir.by_identity()
    END LOOP;
    IF NOT staged AND NOT skip THEN
        PERFORM weir.refuse_twin(twin.id, item.subject_ref, twin.payload, item.payload);
    END IF;

    -- The snapshot may have a twin that has been packed since. Only a read finds that, so it is made only if a pack may have
    -- been written meanwhile: each replaces the row of weir.announce().
    IF staged AND weir.used_at(item.payload) < clock_timestamp() - interval '24 hours' THEN
        PERFORM FROM weir.by_identity(item.identity) o
          WHERE o.id <> item.id
            AND EXISTS (SELECT FROM weir.packed_ids)
            AND NOT EXISTS (SELECT FROM weir.removals WHERE merged_in IS NOT NULL AND xmax = '0')
            AND current_setting('transaction_isolation') = 'serializable';
        IF FOUND THEN
            RAISE EXCEPTION 'weir.outbox: item % has been packed during this transaction', item.subject_ref
                USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
        END IF;
    END IF;

    INSERT INTO weir.removed_items (identity, exporter)
    VALUES (item.identity, item.exporter)
        ON CONFLICT DO NOTHING
    RETURNING ctid INTO probe;
    IF NOT staged THEN -- before the probe goes, or weir.note_removed() would remember the identity
        DELETE FROM weir.outbox WHERE id = item.id AND inserted_at = item.inserted_at;
    END IF;
    DELETE FROM weir.removed_items WHERE ctid = probe;

    IF probe IS NULL THEN
        reason := 'removed';
    ELSIF item.inserted_at < statement_timestamp() - interval '23 hours' THEN
        reason := coalesce(reason, 'restored');
    ELSIF reason IS NULL THEN
        SELECT 'held', 'held: ' || h.reason
          INTO reason, error
          FROM weir.holds h
         WHERE h.tenant_key = item.tenant_key COLLATE "C" AND h.exporter IN ('', item.exporter COLLATE "C")
         LIMIT 1;
    END IF;
    IF staged AND reason IS NOT NULL THEN
        PERFORM weir.quarantine_item(item, reason, error);
    END IF;
    RETURN staged;
END
$function$;
