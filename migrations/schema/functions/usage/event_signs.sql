-- Reports for each event of weir.event_contents whether its value is negative, or returns NULL.
CREATE OR REPLACE FUNCTION weir.event_signs(sources text[], ids text[], nulls text[])
 RETURNS boolean[]
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
SELECT array_agg(coalesce((SELECT negative FROM weir.usage_events WHERE source = g.source AND event_id = g.id),
                          (SELECT negative FROM weir.usage_events WHERE g.source = '' AND source = ANY (nulls) AND event_id = g.id LIMIT 1))
                 ORDER BY g.n)
  FROM unnest(sources, ids) WITH ORDINALITY g (source, id, n)
$function$;
