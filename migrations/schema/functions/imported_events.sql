-- Returns the events without an id of their own that weir remembers of the files with a name. Their event_id begins
-- with the number of the import that recorded them, or is 'line N'. It also returns the events whose id is one of
-- markers, such as NULL, with own = false: a line of the file may have been recorded under it.
CREATE OR REPLACE FUNCTION weir.imported_events(name text, markers text[])
 RETURNS TABLE(own boolean, event_id text, content bigint)
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
SELECT true, event_id, content FROM weir.usage_events WHERE source = 'import/' || name AND event_id <> 'first import'
 UNION ALL
SELECT false, event_id, content FROM weir.usage_events WHERE source = '' AND event_id = ANY (markers)
$function$;
