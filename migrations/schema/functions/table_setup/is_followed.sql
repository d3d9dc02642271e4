-- Reports whether a table has weir's triggers as they were made. Whoever disables a trigger and enables it again leaves
-- a trace: it no longer fires always.
CREATE OR REPLACE FUNCTION weir.is_followed(m weir.followed_meters)
 RETURNS boolean
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT coalesce(bool_and((SELECT count(*) FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
                           WHERE tgrelid = t.oid AND tgenabled = 'A' AND md5(prosrc) = m.digest
                             AND (m.mapping ->> 'kind' = 'span' OR tgname !~ '_(delete|empty)$'))
                         >= CASE WHEN t.relispartition THEN 3 WHEN t.relkind = 'p' THEN 6
                                 WHEN m.mapping ->> 'kind' = 'span' THEN 4 ELSE 2 END), false)
  FROM pg_class c
  JOIN pg_namespace n ON n.oid = relnamespace
  LEFT JOIN pg_partition_tree(c.oid) ON true
  JOIN pg_class t ON t.oid = coalesce(relid, c.oid), parse_ident(m.mapping ->> 'table') name
 WHERE nspname = name[1]::name AND c.relname = name[2]::name
$function$;
