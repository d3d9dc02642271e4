-- Returns the number of pages of a table, or of each of its partitions.
CREATE OR REPLACE FUNCTION weir.page_counts(relation regclass)
 RETURNS SETOF bigint
 LANGUAGE sql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT pg_relation_size(relid) / current_setting('block_size')::int
  FROM (SELECT relation UNION SELECT relid FROM pg_partition_tree(relation)) parts (relid)
$function$;
