-- The customer whom outbox rows would name for a tenant's usage at a moment.
CREATE OR REPLACE FUNCTION weir.customer_of(tenant text, m weir.meters, moment timestamp with time zone)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN coalesce(CASE WHEN EXISTS (SELECT FROM weir.payers) THEN (weir.payer(tenant, m.exporter, m.meter, moment)).customer END,
                    (SELECT customer FROM weir.customers WHERE tenant_key = tenant COLLATE "C" AND exporter = m.exporter), tenant);
END
$function$;
