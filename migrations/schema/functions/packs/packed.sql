-- Those of some items that are packed. Each pack is read once, so ask for many ids in one call.
CREATE OR REPLACE FUNCTION weir.packed(wanted bigint[])
 RETURNS SETOF weir.packed_items
 LANGUAGE plpgsql
 STABLE ROWS 10
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
BEGIN
    IF cardinality(wanted) > 0 THEN
        RETURN QUERY
        SELECT p.*
          FROM weir.leaders(wanted) l,
               LATERAL (SELECT * FROM weir.packed_items WHERE leader = l.leader AND id = ANY (l.ids) OFFSET 0) p;
    END IF;
END
$function$;
