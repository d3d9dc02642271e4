-- Changes with everything that voids a pass of the comparison: new settings, a rewritten table, other partitions,
-- trimmed usage, and a restart of the server, which may empty the scratch space.
CREATE OR REPLACE FUNCTION weir.comparison_basis(m weir.followed_meters)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT md5(concat_ws(' ', weir.settings_digest(m), extract(epoch FROM pg_postmaster_start_time()),
                     (SELECT extract(epoch FROM max(emptied_at)) FROM weir.usage_partitions),
                     array_agg(pg_relation_filenode(coalesce(relid, target)) ORDER BY relid)))
  FROM to_regclass(m.mapping ->> 'table') target
  LEFT JOIN pg_partition_tree(target) ON true
$function$;
