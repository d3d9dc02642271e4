-- Returns a query with one column: the weir.reading of each meter, for each row of a relation in its order.
CREATE OR REPLACE FUNCTION weir.readings_sql(meters weir.followed_meters[], relation text)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT format(E'SELECT unnest(ARRAY[%s]) FROM (SELECT *, (%s\n)::text AS weir_tenant FROM %s %4$I OFFSET 0) %4$I',
              string_agg(weir.reading_sql(m), ', ' ORDER BY meter), min(weir.mapping_sql(m) ->> 'tenant'),
              readings_sql.relation, min((parse_ident(mapping ->> 'table'))[2]))
  FROM unnest(meters) m
$function$;
