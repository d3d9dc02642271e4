-- +goose Up

-- The tenants whose new items are held until a person releases them.
CREATE TABLE weir.holds (
    tenant_key text COLLATE "C" NOT NULL,
    exporter   text COLLATE "C" NOT NULL, -- the lane; '' for all
    since      timestamptz NOT NULL DEFAULT now(),
    actor      text NOT NULL,
    reason     text NOT NULL,

    PRIMARY KEY (tenant_key, exporter)
);

-- +goose StatementBegin
-- T0 and T0q: every row that enters the outbox gets its delivery in the same transaction, or the statement fails. An item
-- whose identity was removed is quarantined, and so is one of a tenant in weir.holds. The definer's rights let a producer
-- do with INSERT on weir.outbox alone.
CREATE OR REPLACE FUNCTION weir.stage() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    drawn  bigint := coalesce(pg_sequence_last_value('weir.outbox_id_seq'), 0);
    staged bigint;
    items  bigint;
    known  boolean;
    twin   record;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.stage() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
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
        ON CONFLICT (identity_hash) WHERE open OR attention DO NOTHING;
    GET DIAGNOSTICS staged = ROW_COUNT;

    -- After the insert, which has waited for others: now their rows can be seen. Nearly all identities are new, and cost
    -- no more than this query. OFFSET 0 and LIMIT 1 keep each look-up one by index.
    SELECT count(*), bool_or(EXISTS (SELECT FROM weir.outbox o WHERE o.identity = i.identity AND o.id <> i.id OFFSET 0)
                             OR EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)
                             OR EXISTS (SELECT FROM weir.holds h WHERE h.tenant_key = i.tenant_key COLLATE "C" OFFSET 0))
      INTO items, known
      FROM inserted i;
    IF known THEN
        SELECT o.id, i.subject_ref
          INTO twin
          FROM inserted i
         CROSS JOIN LATERAL (SELECT o.id FROM weir.outbox o WHERE o.identity = i.identity AND o.id <> i.id LIMIT 1) o
         ORDER BY o.id
         LIMIT 1;
        IF FOUND THEN
            RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload', twin.id, twin.subject_ref
                USING ERRCODE = 'WE001',
                      HINT = 'A changed payload needs a subject_ref of its own: send the difference as a correction.';
        END IF;
        -- An item that was removed may have been billed.
        UPDATE weir.deliveries d
           SET state = 'quarantined',
               from_state = d.state,
               quarantine_reason = 'removed'
         WHERE d.id = ANY (ARRAY(
               SELECT i.id
                 FROM inserted i
                WHERE EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)));
        UPDATE weir.deliveries d
           SET state = 'quarantined',
               from_state = d.state,
               quarantine_reason = 'held',
               last_error = left('held: ' || h.reason, 300)
          FROM inserted i
         CROSS JOIN LATERAL (SELECT reason FROM weir.holds h
                              WHERE h.tenant_key = i.tenant_key COLLATE "C" AND h.exporter IN ('', i.exporter COLLATE "C")
                              LIMIT 1) h
         WHERE d.id = i.id
           AND d.state = 'pending';
    END IF;
    IF staged < items THEN
        RAISE EXCEPTION 'weir.outbox: another transaction has enqueued one of these items, which this one can''t see'
            USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
