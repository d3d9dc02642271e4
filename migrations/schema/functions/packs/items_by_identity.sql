-- The items with some identities, packed or not. Only an identity that weir.outbox lacks costs reads in all of history.
CREATE OR REPLACE FUNCTION weir.items_by_identity(wanted bytea[])
 RETURNS SETOF weir.packed_items
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT i.*
  FROM (SELECT ARRAY(SELECT coalesce((SELECT id FROM weir.by_identity(one) LIMIT 1), weir.packed_id(one)) FROM unnest(wanted) one)
        OFFSET 0) found (ids),
       weir.items_by_id(found.ids) i
$function$;
