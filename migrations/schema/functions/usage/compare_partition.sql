-- Returns whether a partition's rows, which add up to meters, are those that cuts have counted. It notes a difference.
CREATE OR REPLACE FUNCTION weir.compare_partition(part text, meters jsonb)
 RETURNS boolean
 LANGUAGE sql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
    UPDATE weir.usage_partitions p
       SET proof = NULL,
           (drift, drift_at) = (
               SELECT format('%s rows with a sum of %s are there, %s with a sum of %s were counted', f.rows, f.value, p.rows, p.value), clock_timestamp()
                WHERE (f.rows, f.value) <> (p.rows, p.value))
      FROM (SELECT coalesce(sum((m.value ->> 'rows')::bigint), 0) AS rows, coalesce(sum((m.value ->> 'value')::numeric), 0) AS value
              FROM jsonb_each($2) m) f
     WHERE p.name = part
 RETURNING p.drift IS NULL
$function$;
