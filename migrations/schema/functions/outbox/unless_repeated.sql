-- Returns a new row of weir.outbox, or NULL if it repeats an item that the unique index doesn't have, or may lose at any
-- moment: one that is packed, or old enough for that. With another payload it raises. Package outbox sets weir.twins to have
-- every repeat left out, and then compares the payloads.
--
-- Asking for a packed item reads all of history at random. Only old usage is packed, so a row with a new time that takes
-- such an identity is left to the claim: see weir.repeat_reason().
CREATE OR REPLACE FUNCTION weir.unless_repeated(item weir.outbox)
 RETURNS weir.outbox
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    omits      boolean := coalesce(current_setting('weir.twins', true), '') <> '';
    ask_packs  boolean := weir.used_at(item.payload) < clock_timestamp() - interval '24 hours' OR item.quarantine_reason IS NOT NULL;
    wanted     bytea;
    twin       record;
BEGIN
    IF (omits OR ask_packs) IS NOT TRUE OR current_setting('session_replication_role') = 'replica' THEN
        RETURN item;
    END IF;
    wanted := weir.identity(item.tenant_key, item.subject_kind, item.subject_ref, item.exporter,
                            item.destination_account, item.mode, item.mapping_version);
    -- ONE STATEMENT, so that an item which is being packed or unpacked is seen in one of its places.
    SELECT *
      INTO twin
      FROM (SELECT id, payload, inserted_at FROM weir.by_identity(wanted)
             WHERE current_setting('transaction_isolation') <> 'serializable' -- see weir.stage_item()
             UNION ALL
            SELECT id, payload, NULL FROM weir.packed_twin(wanted, item.payload)
             WHERE ask_packs AND id <> item.id) t -- weir.unpack brings an item back under its id
     ORDER BY payload IS DISTINCT FROM item.payload, inserted_at
     LIMIT 1;
    IF NOT FOUND THEN
        RETURN item;
    ELSIF twin.payload IS NULL THEN -- retention has removed it, and it may have been billed
        item.quarantine_reason := 'removed';
        RETURN item;
    ELSIF omits THEN
        RETURN NULL;
    ELSIF twin.inserted_at > clock_timestamp() - interval '24 hours' THEN
        RETURN item;
    ELSIF twin.payload <> item.payload THEN
        PERFORM weir.refuse_twin(twin.id, item.subject_ref, twin.payload, item.payload);
    END IF;
    RETURN NULL;
END
$function$;
