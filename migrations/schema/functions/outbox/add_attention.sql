-- Adds an item to weir.attention, the list of items that wait for an operator.
CREATE OR REPLACE FUNCTION weir.add_attention(item weir.outbox, state text, reason text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    INSERT INTO weir.attention
    VALUES (item.id, item.inserted_at, item.exporter, add_attention.state, add_attention.reason, item.tenant_key, item.subject_ref, item.source,
            item.order_key, item.payload ->> 'customer', coalesce(item.payload ->> 'meter', item.payload ->> 'feature'));
END
$function$;
