-- T0 and T0q: every row that enters the outbox gets its delivery in the same transaction, or the statement fails. The
-- definer's rights let a producer do with INSERT on weir.outbox alone.
CREATE OR REPLACE FUNCTION weir.stage()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    staged bigint;
    given  record;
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
                  OR (i.tenant_key || i.subject_kind || i.subject_ref || i.destination_account || i.mapping_version ||
                      coalesce(i.order_key, '') || coalesce(i.source, '')) COLLATE "C" ~ '[^!-~]'
                  OR i.id > (SELECT last_value FROM weir.outbox_id_seq)
                  OR i.inserted_at < statement_timestamp() - interval '1 minute'
                  OR i.inserted_at > clock_timestamp() + interval '1 minute'
                THEN weir.fit(i.id, i.inserted_at) ELSE true END
        ON CONFLICT (identity_hash) WHERE open OR attention DO NOTHING;
    GET DIAGNOSTICS staged = ROW_COUNT;

    -- After the insert, which has waited for others: now their rows can be seen. LIMIT 1 keeps it a look-up by index.
    SELECT count(*) AS items, min(o.id) AS twin, min(i.subject_ref) FILTER (WHERE o.id IS NOT NULL) AS subject_ref
      INTO given
      FROM inserted i
      LEFT JOIN LATERAL (SELECT o.id FROM weir.outbox o WHERE o.identity = i.identity AND o.id <> i.id LIMIT 1) o ON true;
    IF given.twin IS NOT NULL THEN
        RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload', given.twin, given.subject_ref
            USING ERRCODE = 'WE001',
                  HINT = 'A changed payload needs a subject_ref of its own: send the difference as a correction.';
    ELSIF staged < given.items THEN
        RAISE EXCEPTION 'weir.outbox: another transaction has enqueued one of these items, which this one can''t see'
            USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
    END IF;
    RETURN NULL;
END
$function$;
