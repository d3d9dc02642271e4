-- Returns what weir remembers of the files whose name matches the regular expression spellings, by kind:
--
--   line       an event without an id of its own. Its event_id begins with the number of its import, or is 'line N'
--   marker     an event whose id is one of markers, such as NULL: a line of the file may have been recorded under it
--   forgotten  weir.usage_memory.since, in microseconds since 1970, as content
--   unnamed    weir.usage_memory.unnamed_until, likewise
--
-- It also returns the imports of all names. Their event_id is 'span ids FROM TO' or 'span lines FROM TO', with the
-- times of their events with and without ids, in such microseconds. Release df61312 left 'span unknown'.
--
--   kept       weir remembers the import's events
--   lapsed     it may have forgotten them, but their rows are in weir.usage
--   removed    those may be gone too
CREATE OR REPLACE FUNCTION weir.imported_events(names text[], markers text[])
 RETURNS TABLE(kind text, name text, event_id text, content bigint)
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET standard_conforming_strings TO 'on'
AS $function$
WITH RECURSIVE files (source) AS ( -- one step in the index for each name
    SELECT min(source) FROM weir.usage_events WHERE source >= 'import/' AND source < 'import0'
     UNION ALL
    SELECT (SELECT min(source) FROM weir.usage_events WHERE source > f.source AND source < 'import0') FROM files f WHERE f.source IS NOT NULL
)
SELECT 'line', f.name, e.event_id, e.content
  FROM (SELECT source, regexp_replace(lower(substr(source, length('import/') + 1)),
                                      '(.)(\.(csv|tsv|tab|psv|txt|json|jsonl|ndjson|gz|gzip|zst|zstd|bz2|xz|lz4|zip))+$', '\1') AS name
          FROM files) f
 CROSS JOIN LATERAL (SELECT event_id, content FROM weir.usage_events WHERE source = f.source AND NOT starts_with(event_id, 'span ') OFFSET 0) e
 WHERE f.name = ANY (names)
 UNION ALL
SELECT CASE WHEN e.at >= (SELECT since FROM weir.usage_memory) + interval '9600 hours' THEN 'kept'
            WHEN (SELECT true FROM weir.usage WHERE xact = e.content::text::xid8 LIMIT 1) THEN 'lapsed'
            ELSE 'removed' END,
       substr(f.source, length('import/') + 1), e.event_id, 0
  FROM files f
 CROSS JOIN LATERAL (SELECT * FROM weir.usage_events WHERE source = f.source AND event_id > 'span ' AND event_id < 'span!' OFFSET 0) e
 UNION ALL
SELECT 'marker', (extract(epoch FROM at) * 1e6)::bigint::text, event_id, content
  FROM weir.usage_events
 WHERE source = ANY (markers || ''::text) AND event_id = ANY (markers)
 UNION ALL
SELECT t.kind, '', '', (extract(epoch FROM t.at) * 1e6)::bigint
  FROM weir.usage_memory m, LATERAL (VALUES ('forgotten', m.since), ('unnamed', m.unnamed_until)) t (kind, at)
 WHERE isfinite(t.at)
$function$;
