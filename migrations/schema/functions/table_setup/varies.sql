-- Reports whether a mapping may give a row another quantity tomorrow, as by a price or a plan in another table.
CREATE OR REPLACE FUNCTION weir.varies(mapping jsonb)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT mapping ->> 'kind' IN ('sum', 'count', 'span') AND weir.has_lookup((mapping ->> 'value') || ' ' || (mapping ->> 'where'))
$function$;
