-- Brings weir.attention up to date after changes that were made while its triggers didn't run. It locks only the items
-- that wait for an operator.
CREATE OR REPLACE FUNCTION weir.refresh_attention()
 RETURNS void
 LANGUAGE sql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
    INSERT INTO weir.attention
    SELECT o.id, o.inserted_at, d.exporter, d.state,
           coalesce(d.quarantine_reason, replace(split_part(d.last_error, ':', 1), ' ', '_')),
           o.tenant_key, o.subject_ref, o.source, o.order_key,
           o.payload ->> 'customer', coalesce(o.payload ->> 'meter', o.payload ->> 'feature')
      FROM weir.deliveries d
      JOIN weir.outbox o USING (id)
     WHERE d.attention
     ORDER BY d.id
       FOR SHARE OF d
        ON CONFLICT (id) DO UPDATE SET state = excluded.state, reason = excluded.reason;
    DELETE FROM weir.attention a WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = a.id AND d.attention);
$function$;
