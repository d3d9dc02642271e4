-- Counts the rows of weir.usage that have one of contents, and happened between earliest and latest. Of those that
-- happened outside of named, it counts only the rows whose id or file weir may not know.
CREATE OR REPLACE FUNCTION weir.equal_usage(contents bigint[], earliest timestamp with time zone, latest timestamp with time zone, named tstzrange)
 RETURNS TABLE(content bigint, copies bigint)
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_nestloop TO 'off'
 SET enable_hashjoin TO 'on'
 SET jit TO 'off'
AS $function$
SELECT u.content, count(*)
  FROM (SELECT hash_record_extended(ROW (tenant_key, meter, round(value, least(scale(value), 20)), at, dimensions, key), 0) AS content
          FROM weir.usage
         WHERE at BETWEEN earliest AND latest
           AND (at <@ named OR inserted_at < (SELECT greatest(since, unnamed_until) FROM weir.usage_memory))) u
 WHERE u.content IN (SELECT unnest(contents))
 GROUP BY u.content
$function$;
