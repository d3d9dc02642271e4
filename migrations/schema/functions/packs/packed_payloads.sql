-- Tells a producer, who may read the payloads of weir.outbox, those of some packed items.
CREATE OR REPLACE FUNCTION weir.packed_payloads(ids bigint[])
 RETURNS TABLE(id bigint, payload jsonb)
 LANGUAGE sql
 STABLE SECURITY DEFINER ROWS 10
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT p.id, p.payload FROM weir.packed(ids) p
$function$;
