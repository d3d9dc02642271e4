-- Returns the events without an id of their own that weir remembers of the files with a name. Their event_id begins
-- with the number of the import that recorded them, or is 'line N'. It also returns the events whose id is one of
-- markers, such as NULL, with own = false: a line of the file may have been recorded under it.
CREATE OR REPLACE FUNCTION weir.imported_events(spellings text, markers text[])
 RETURNS TABLE(kind text, event_id text, content bigint)
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
WITH RECURSIVE files (source) AS ( -- one step in the index for each name
    SELECT min(source) FROM weir.usage_events WHERE source > 'import/' AND source < 'import0'
     UNION ALL
    SELECT (SELECT min(source) FROM weir.usage_events WHERE source > f.source AND source < 'import0') FROM files f WHERE f.source IS NOT NULL
)
SELECT CASE WHEN starts_with(e.event_id, 'ids ') THEN 'span' ELSE 'line' END, e.event_id, e.content
  FROM files f
 CROSS JOIN LATERAL (SELECT event_id, content FROM weir.usage_events WHERE source = f.source AND event_id <> 'first import' OFFSET 0) e
 WHERE substr(f.source, length('import/') + 1) ~* spellings
 UNION ALL
SELECT 'marker', event_id, content FROM weir.usage_events WHERE source = '' AND event_id = ANY (markers)
 UNION ALL
SELECT t.kind, '', (extract(epoch FROM t.at) * 1e6)::bigint
  FROM weir.usage_memory m, LATERAL (VALUES ('forgotten', m.since), ('unnamed', m.unnamed_until)) t (kind, at)
 WHERE isfinite(t.at)
$function$;
