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
                  E'ROW(%L, %L %s, %L, weir_tenant, %s, (%s\n)::timestamptz, %s, (%s\n)::jsonb, (%s\n), %s)::weir.reading',
                  meter, kind, CASE WHEN weir.varies(mapping) THEN
                                    format($$|| CASE WHEN NOT (%s) THEN '!' ELSE '' END$$, weir.own_filter("where")) END, began,
                  format(CASE WHEN kind LIKE '%counters' THEN E'(%2$s\n)::numeric'
                              WHEN kind IN ('sum', 'count') -- a column that isn't filled yet differs from a refund
                              THEN E'CASE coalesce((true AND (%s\n))::int, 2) WHEN 1 THEN coalesce((%s\n)::numeric, 0) WHEN 2 THEN 0 END'
                              ELSE E'CASE WHEN (%s\n) THEN (%s\n)::numeric END' END, "where", value),
                  at, CASE WHEN kind LIKE '%counters' THEN format(E'CASE WHEN (%s\n) IS NOT TRUE THEN now() END', "where") ELSE until END,
                  dimensions, coalesce(key, row_key),
                  CASE WHEN weir.has_lookup(tenant) THEN
                       format(E'CASE WHEN %s THEN weir.named_texts(jsonb_build_object(%s), NULL, %L, 8)::text END',
                              CASE kind WHEN 'span' THEN 'true' ELSE 'weir_tenant IS NULL' END,
                              (SELECT string_agg(format('%L, %1$I', col), ', ') FROM jsonb_object_keys(columns) col
                                WHERE tenant ~* format('\m%s\M', regexp_replace(col, '\W', '.+', 'g'))), tenant)
                       ELSE 'NULL' END),
                  ', ' ORDER BY meter),
              min(tenant), readings_sql.relation, min((parse_ident("table"))[2]))
  FROM unnest(meters), jsonb_to_record(mapping)
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, until text, dimensions text, key text)
$function$;
