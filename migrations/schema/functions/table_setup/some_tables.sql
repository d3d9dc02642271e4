-- Names the first five of some tables, as in "a.t, b.t, c.t, d.t, e.t and 12 more".
CREATE OR REPLACE FUNCTION weir.some_tables(tables oid[])
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT array_to_string((array_agg(t::regclass::text ORDER BY t::regclass::text))[:5], ', ')
       || CASE WHEN count(*) > 5 THEN format(' and %s more', count(*) - 5) ELSE '' END
  FROM unnest(tables) t
$function$;
