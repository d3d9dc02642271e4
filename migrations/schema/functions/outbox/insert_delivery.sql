-- Inserts the row of weir.deliveries for a new row of weir.outbox. It returns false if the id or the identity_hash is
-- already in use. collisions is added to the hash, to skip values that other identities have: see weir.by_identity().
--
-- The item starts in quarantine if its producer asks for that, or if its tenant is on hold. So does a restored row that
-- is over 23 hours old: it may have been sent so long ago that the provider has forgotten its identifier.
CREATE OR REPLACE FUNCTION weir.insert_delivery(item weir.outbox, collisions integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    reason text := coalesce(item.quarantine_reason,
                            CASE WHEN item.inserted_at < statement_timestamp() - interval '23 hours' THEN 'restored' END);
    error  text;
BEGIN
    IF item.quarantine_reason IS NOT NULL THEN -- whoever requeues it must learn if it duplicates a removed item
        reason := coalesce((SELECT 'removed' FROM weir.removed_items WHERE identity = item.identity), reason);
    ELSIF reason IS NULL THEN
        SELECT 'held', left('held: ' || h.reason, 300)
          INTO reason, error
          FROM weir.holds h
         WHERE h.tenant_key = item.tenant_key COLLATE "C" AND h.exporter IN ('', item.exporter COLLATE "C");
    END IF;
    INSERT INTO weir.deliveries (id, identity_hash, exporter, state, open, attention, quarantine_reason, last_error, order_key, source)
    VALUES (item.id, hashtextextended(encode(item.identity, 'hex'), 0) + collisions, item.exporter,
            CASE WHEN reason IS NULL THEN 'pending' ELSE 'quarantined' END, reason IS NULL, reason IS NOT NULL, reason, error,
            item.order_key, CASE WHEN item.order_key IS NULL THEN item.source ELSE coalesce(item.source, '') END)
        ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        RETURN false;
    ELSIF reason IS NOT NULL THEN
        PERFORM weir.add_attention(item, 'quarantined', reason);
    END IF;
    RETURN true;
END
$function$;
