-- +goose Up

-- +goose StatementBegin
-- The provider may report an item as failed before weir has written down that it was accepted. Such a report waits in
-- weir.suspects; the transaction that accepts the item applies it (T10), whichever relay that is, and whatever else it is
-- set to do. Only an UPDATE that sets accepted_at comes here, and mostly finds nothing in an index that is empty.
CREATE OR REPLACE FUNCTION weir.apply_reports()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    named bytea[];
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.apply_reports() is for weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    named := ARRAY(SELECT s.identity FROM weir.suspects s WHERE s.identity IS NOT NULL AND s.settled_at IS NULL);
    IF named = '{}' THEN
        RETURN NULL;
    END IF;
    -- Whoever holds a row does the same with it: nobody waits here.
    -- The joins allow only look-ups by index, also in a plan that was made while the tables were empty.
    WITH late AS MATERIALIZED (
        SELECT d.id, (SELECT min(s.detail) FROM weir.suspects s WHERE s.identity = o.identity AND s.settled_at IS NULL) AS detail
          FROM (SELECT id, identity FROM weir.outbox WHERE identity = ANY (named) OFFSET 0) o
          JOIN weir.deliveries d ON d.id = ANY (ARRAY[o.id])
         WHERE d.state = 'accepted'
         ORDER BY d.id + 0
           FOR UPDATE OF d SKIP LOCKED
    )
    UPDATE weir.deliveries d
       SET state = 'rejected',
           from_state = 'accepted',
           last_error = l.detail
      FROM late l
     WHERE d.id = ANY (ARRAY[l.id])
       AND d.state = 'accepted';
    WITH over AS MATERIALIZED (
        SELECT s.id
          FROM weir.suspects s
         CROSS JOIN LATERAL (SELECT id FROM weir.outbox WHERE identity = s.identity OFFSET 0) o
         CROSS JOIN LATERAL (SELECT state FROM weir.deliveries WHERE id = o.id LIMIT 1) d
         WHERE s.identity = ANY (named)
           AND s.settled_at IS NULL
           AND d.state IN ('rejected', 'confirmed')
         ORDER BY s.id + 0
           FOR UPDATE OF s SKIP LOCKED
    )
    UPDATE weir.suspects s
       SET settled_at = clock_timestamp()
      FROM over
     WHERE s.id = ANY (ARRAY[over.id]);
    RETURN NULL;
END
$function$;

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
    ELSIF current_setting('transaction_isolation') = 'serializable' THEN
        -- Package outbox sets weir.twins for one statement, and reads weir.skipped after it.
        PERFORM set_config('weir.skipped', ARRAY(
                SELECT i.id
                  FROM (SELECT * FROM inserted) i
                 WHERE NOT weir.stage_item(i, current_setting('weir.twins', true) IS NOT DISTINCT FROM 'skip'))::text, true);
        PERFORM set_config('weir.twins', '', true);
        RETURN NEW;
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
                  OR i.inserted_at < statement_timestamp() - interval '1 minute'
                  OR i.inserted_at > clock_timestamp() + interval '1 minute'
                THEN weir.fit(i.id, i.inserted_at) ELSE true END
        ON CONFLICT (identity_hash) DO NOTHING;
    GET DIAGNOSTICS staged = ROW_COUNT;

    -- After the insert, which has waited for others: now their rows can be seen. Nearly all items are staged and unknown,
    -- and cost no more than this query. It makes one row of each item and two of a known one, since an aggregate is dearer
    -- to set up. OFFSET 0 and LIMIT 1 keep each look-up one by index.
    PERFORM generate_series(0, (EXISTS (SELECT FROM weir.outbox o WHERE o.identity = i.identity AND o.id <> i.id OFFSET 0)
                                OR EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)
                                OR EXISTS (SELECT FROM weir.holds h WHERE h.tenant_key = i.tenant_key COLLATE "C" OFFSET 0))::int)
       FROM inserted i;
    GET DIAGNOSTICS looked = ROW_COUNT;
    IF looked = staged THEN
        RETURN NEW;
    END IF;

    SELECT o.id, i.subject_ref
      INTO twin
      FROM inserted i
     CROSS JOIN LATERAL (SELECT o.id FROM weir.outbox o WHERE o.identity = i.identity AND o.payload <> i.payload LIMIT 1) o
     ORDER BY o.id
     LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload', twin.id, twin.subject_ref
            USING ERRCODE = 'WE001',
                  HINT = 'A changed payload needs a subject_ref of its own: send the difference as a correction.';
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
               OR EXISTS (SELECT FROM weir.outbox o WHERE o.identity = i.identity AND o.id <> i.id OFFSET 0)));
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
-- +goose StatementEnd
