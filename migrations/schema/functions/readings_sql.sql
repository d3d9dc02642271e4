-- Returns a query with one column: the weir.reading of each meter, for each row of a relation in its order.
-- A line ends after each piece of the settings, which may end in a comment.
CREATE OR REPLACE FUNCTION weir.readings_sql(meters weir.followed_meters[], relation text)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT format(E'SELECT unnest(ARRAY[%s]) FROM (SELECT *, (%s\n)::text AS weir_tenant FROM %s %4$I OFFSET 0) %4$I',
              string_agg(format(
                  E'ROW(%L, %L, %L, weir_tenant, CASE WHEN (%s\n) THEN (%s\n)::numeric END, (%s\n)::timestamptz, '
                  '%s, (%s\n)::jsonb, (%s\n), %s)::weir.reading',
                  meter, kind, began, "where", value, at, until, dimensions, coalesce(key, row_key),
                  CASE WHEN weir.has_lookup(tenant) THEN
                       format(E'CASE WHEN weir_tenant IS NULL AND (%s\n) THEN weir.named_texts(to_jsonb(%I.*), NULL, %L, 8)::text END',
                              "where", (parse_ident("table"))[2], tenant) ELSE 'NULL' END),
                  ', ' ORDER BY meter),
              min(tenant), readings_sql.relation, min((parse_ident("table"))[2]))
  FROM unnest(meters), jsonb_to_record(mapping)
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, until text, dimensions text, key text)
$function$;
