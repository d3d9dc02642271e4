-- Tells a producer, who may not read weir.deliveries, which item has an identity, and whether its payload is another.
CREATE OR REPLACE FUNCTION weir.existing_item(identity bytea, payload jsonb)
 RETURNS TABLE(id bigint, differs boolean)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN QUERY
    SELECT o.id, o.payload <> existing_item.payload FROM weir.by_identity(existing_item.identity) o LIMIT 1;
END
$function$;
