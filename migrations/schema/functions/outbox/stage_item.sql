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
    twin   bigint;
    probe  tid; -- our own row in weir.removed_items, which proves that there is no other
    seed   bigint := 0;
    staged boolean;
    reason text := item.quarantine_reason;
    error  text;
BEGIN
    PERFORM weir.check_item(item);
    LOOP
        INSERT INTO weir.deliveries (id, identity_hash, exporter, state, order_key, source)
        SELECT item.id, hashtextextended(encode(item.identity, 'hex'), seed), item.exporter, 'pending', item.order_key,
               CASE WHEN item.order_key IS NULL THEN item.source ELSE coalesce(item.source, '') END
         WHERE CASE WHEN (SELECT min(id) FROM weir.deliveries WHERE identity_hash IS NULL) > 0 -- those must be read
                    THEN NOT EXISTS (SELECT FROM weir.outbox o
                                      WHERE o.identity = item.identity AND o.payload <> item.payload)
                    ELSE true END
            ON CONFLICT DO NOTHING;
        staged := FOUND;
        EXIT WHEN staged;
        IF EXISTS (SELECT FROM weir.deliveries WHERE id = item.id) THEN
            PERFORM weir.pass_ids();
            RAISE EXCEPTION 'weir.outbox: id % is taken, since the sequence stood behind', item.id
                USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
        END IF;
        SELECT o.id INTO twin FROM weir.outbox o WHERE o.identity = item.identity AND o.id <> item.id LIMIT 1;
        EXIT WHEN FOUND;
        seed := seed + 1; -- another identity has this hash
    END LOOP;
    IF NOT staged AND NOT skip THEN
        RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload', twin, item.subject_ref
            USING ERRCODE = 'WE001',
                  HINT = 'A changed payload needs a subject_ref of its own: send the difference as a correction.';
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
