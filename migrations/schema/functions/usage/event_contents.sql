-- Returns the content that is recorded under each id, or NULL. An id without a source may be recorded with one of nulls
-- as its source.
CREATE OR REPLACE FUNCTION weir.event_contents(sources text[], ids text[], nulls text[])
 RETURNS bigint[]
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
SELECT array_agg(coalesce((SELECT content FROM weir.usage_events WHERE source = g.source AND event_id = g.id),
                          (SELECT content FROM weir.usage_events WHERE g.source = '' AND source = ANY (nulls) AND event_id = g.id LIMIT 1))
                 ORDER BY g.n)
  FROM unnest(sources, ids) WITH ORDINALITY g (source, id, n)
$function$;
