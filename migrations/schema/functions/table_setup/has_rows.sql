-- Reports whether a table or one of its partitions has rows, or had until recently. It needs no privilege on the table,
-- and goes by the statistics while that is locked.
CREATE OR REPLACE FUNCTION weir.has_rows(target regclass)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10ms'
AS $function$
BEGIN
    RETURN EXISTS (SELECT FROM (SELECT target UNION SELECT relid FROM pg_partition_tree(target)) tree (part)
                    WHERE pg_relation_size(part) > 0);
EXCEPTION WHEN lock_not_available THEN
    RETURN pg_stat_get_live_tuples(target) > 0;
END
$function$;
