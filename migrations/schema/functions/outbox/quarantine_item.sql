-- Quarantines a row of weir.outbox that this transaction has staged as pending, and reads no table for it: ON CONFLICT
-- finds a row without the predicate lock that an UPDATE, or weir.attend(), would take. See weir.stage_item().
CREATE OR REPLACE FUNCTION weir.quarantine_item(item record, reason text, error text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    PERFORM set_config('weir.attended', item.id::text, true);
    INSERT INTO weir.deliveries AS d (id, exporter, state)
    VALUES (item.id, item.exporter, 'pending')
        ON CONFLICT (id) DO UPDATE
       SET state = 'quarantined',
           from_state = d.state,
           quarantine_reason = reason,
           last_error = left(error, 300)
     WHERE d.state = 'pending';
    IF FOUND THEN
        INSERT INTO weir.attention
        VALUES (item.id, item.inserted_at, item.exporter, 'quarantined', reason,
                item.tenant_key, item.subject_ref, item.source, item.order_key,
                item.payload ->> 'customer', coalesce(item.payload ->> 'meter', item.payload ->> 'feature'));
    END IF;
    PERFORM set_config('weir.attended', '', true);
END
$function$;
