-- T0 and T0q: every row that enters the outbox gets its delivery in the same transaction, or the statement fails. An item
-- whose identity was removed is held. The definer's rights let a producer do with INSERT on weir.outbox alone.
CREATE OR REPLACE FUNCTION weir.stage()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    drawn  bigint := coalesce(pg_sequence_last_value('weir.outbox_id_seq'), 0);
    staged bigint;
    looked bigint;
    twin   record;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.stage() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF current_setting('weir.unfit', true) = 'refuse' THEN
        PERFORM weir.vet(i.exporter, i.subject_kind, i.subject_ref, i.payload) FROM inserted i WHERE i.quarantine_reason IS NULL;
    END IF;
    IF current_setting('transaction_isolation') = 'serializable' THEN
        -- Package outbox sets weir.twins for one statement, and reads weir.skipped after it.
        PERFORM set_config('weir.skipped', ARRAY(
                SELECT i.id
                  FROM (SELECT * FROM inserted) i
                 WHERE NOT weir.stage_item(i, current_setting('weir.twins', true) IS NOT DISTINCT FROM 'skip'))::text, true);
        PERFORM set_config('weir.twins', '', true);
        RETURN NEW;
    ELSIF current_setting('weir.twins', true) = 'omit' THEN
        PERFORM set_config('weir.twins', '', true);
    END IF;

    INSERT INTO weir.deliveries (id, identity_hash, exporter, state, quarantine_reason, order_key, source)
    SELECT i.id, hashtextextended(encode(i.identity, 'hex'), 0), i.exporter,
           CASE WHEN i.reason IS NULL THEN 'pending' ELSE 'quarantined' END,
           i.reason, i.order_key, CASE WHEN i.order_key IS NULL THEN i.source ELSE coalesce(i.source, '') END
      -- A row that is restored may have been sent long ago, and the provider has forgotten its identifier.
      FROM (SELECT *, CASE WHEN inserted_at < statement_timestamp() - interval '23 hours'
                           THEN coalesce(quarantine_reason, 'restored') ELSE quarantine_reason END AS reason
              FROM inserted) i
     WHERE CASE WHEN octet_length(i.payload::text) > 1048576
                  OR concat(i.tenant_key, i.subject_kind, i.subject_ref, i.destination_account, i.mapping_version,
                            i.order_key, i.source) COLLATE "C" ~ '[^!-~]'
                  OR i.id > drawn
                  OR i.inserted_at NOT BETWEEN statement_timestamp() AND clock_timestamp()
                THEN weir.fit(i.id, i.inserted_at) ELSE true END
        ON CONFLICT (identity_hash) DO NOTHING;
    GET DIAGNOSTICS staged = ROW_COUNT;

    -- After the insert, which has waited for others: now their rows can be seen. Nearly all items are staged and unknown,
    -- and cost no more than this query. It makes one row of each item and two of a known one, since an aggregate is dearer
    -- to set up. OFFSET 0 keeps each look-up one by index.
    PERFORM generate_series(0, (EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)
                                OR EXISTS (SELECT FROM weir.holds h WHERE h.tenant_key = i.tenant_key COLLATE "C" OFFSET 0))::int)
       FROM inserted i;
    GET DIAGNOSTICS looked = ROW_COUNT;
    IF looked = staged AND current_setting('transaction_isolation') <> 'repeatable read' THEN
        RETURN NEW;
    ELSIF looked = staged THEN -- the snapshot may have a twin that the index has lost since
        PERFORM FROM inserted i, weir.by_identity(i.identity) o WHERE o.id <> i.id LIMIT 1;
        IF NOT FOUND THEN
            RETURN NEW;
        END IF;
    END IF;

    SELECT o.id, i.subject_ref, o.payload AS stored, i.payload AS given
      INTO twin
      FROM inserted i, weir.by_identity(i.identity) o
     WHERE o.payload <> i.payload
     ORDER BY o.id
     LIMIT 1;
    IF FOUND THEN
        PERFORM weir.refuse_twin(twin.id, twin.subject_ref, twin.stored, twin.given);
    END IF;
    -- An item that was removed may have been billed. An old snapshot still shows its row instead of its identity.
    UPDATE weir.deliveries d
       SET state = 'quarantined',
           from_state = d.state,
           quarantine_reason = 'removed'
     WHERE d.id = ANY (ARRAY(
           SELECT i.id
             FROM inserted i
            WHERE EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)
               OR EXISTS (SELECT FROM weir.by_identity(i.identity) o WHERE o.id <> i.id)));
    UPDATE weir.deliveries d
       SET state = 'quarantined',
           from_state = d.state,
           quarantine_reason = 'held',
           last_error = left('held: ' || h.reason, 300)
      FROM inserted i
     CROSS JOIN LATERAL (SELECT reason FROM weir.holds h
                          WHERE h.tenant_key = i.tenant_key COLLATE "C" AND h.exporter IN ('', i.exporter COLLATE "C")
                          LIMIT 1) h
     WHERE d.id = ANY (ARRAY[i.id]) -- d.id = i.id, in a form that allows only a look-up by index
       AND d.state = 'pending';
    IF staged < (SELECT count(*) FROM inserted) THEN -- another identity has the hash, or the twin is gone by now
        PERFORM weir.stage_item(i, false)
           FROM (SELECT * FROM inserted i WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = i.id OFFSET 0) OFFSET 0) i;
    END IF;
    RETURN NEW;
END
$function$;
