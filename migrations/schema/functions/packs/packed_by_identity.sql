-- The packed items with some identities. Each identity costs reads at random in all of history.
CREATE OR REPLACE FUNCTION weir.packed_by_identity(wanted bytea[])
 RETURNS SETOF weir.packed_items
 LANGUAGE plpgsql
 STABLE ROWS 10
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    ids bigint[] := array_remove(ARRAY(SELECT weir.packed_id(i) FROM unnest(wanted) i), NULL);
BEGIN
    IF ids <> '{}' THEN
        RETURN QUERY SELECT * FROM weir.packed(ids);
    END IF;
END
$function$;
