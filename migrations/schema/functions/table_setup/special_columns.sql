-- Returns the columns of a mapping that need weir.resolve_mapping: those of the type citext, and virtual generated ones
-- with their expressions. If the result changes, the application has altered such a column.
CREATE OR REPLACE FUNCTION weir.special_columns(mapping jsonb)
 RETURNS jsonb
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
AS $function$
SELECT coalesce(jsonb_object_agg(format('%s.%I', attrelid::regclass, attname),
                                 CASE attgenerated WHEN 'v' THEN pg_get_expr(adbin, adrelid) ELSE 'citext' END), '{}')
  FROM (SELECT string_agg(sql, E'\n') AS sql FROM weir.mapping_pieces(mapping)) pieces,
       weir.named_objects(concat(mapping ->> 'table', ' ', sql))
  JOIN pg_class c ON (relnamespace, relname) = (namespace, object_name)
  JOIN pg_attribute ON attrelid = c.oid AND attnum > 0
  LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
 WHERE CASE WHEN attgenerated = 'v' AND relname = (parse_ident(mapping ->> 'table'))[2] OR weir.is_citext(atttypid)
            THEN weir.mentions(sql, attname) END
$function$;
