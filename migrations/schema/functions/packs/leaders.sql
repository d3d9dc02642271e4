-- Groups those of some ids that may be packed by the leaders of their packs.
CREATE OR REPLACE FUNCTION weir.leaders(wanted bigint[])
 RETURNS TABLE(leader bigint, ids bigint[])
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT i.id - b.step, array_agg(i.id)
  FROM unnest(wanted) i (id),
       LATERAL (SELECT steps[i.id % 256 + 1] FROM weir.packed_ids WHERE block = i.id / 256 LIMIT 1) b (step)
 WHERE b.step IS NOT NULL
 GROUP BY 1
$function$;
