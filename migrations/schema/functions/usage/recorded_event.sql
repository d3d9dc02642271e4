-- The row of weir.usage that was recorded under an id, or none if weir no longer has it.
--
-- A row doesn't store its id, and only its transaction has an index. But the row and its id were written together, so they
-- have the same xmin. That is the row's xact, unless a savepoint has written them: their transaction then began earlier,
-- and is looked for among the 200,000 rows before. Rows that match in everything are equal, so any of them will do.
--
-- A restore from a dump gives all rows a new xmin, which then tells nothing.
CREATE OR REPLACE FUNCTION weir.recorded_event(event_source text, id text)
 RETURNS SETOF weir.usage
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT u.tenant_key, u.meter, u.value, u.at, u.dimensions, u.key, u.xact, u.inserted_at
  FROM (SELECT content, negative, xmin AS writer,
               greatest(next_xact - ((next_xact - xmin::text::bigint) & 4294967295), 0)::text::xid8 AS full_writer
          FROM weir.usage_events, CAST(pg_snapshot_xmax(pg_current_snapshot())::text AS bigint) next_xact
         WHERE source = event_source COLLATE "C" AND event_id = id COLLATE "C"
           AND NOT EXISTS (SELECT FROM weir.cursors WHERE source = 'usage' AND copied)
        OFFSET 0) e,
       LATERAL ((SELECT *, xmin AS writer FROM weir.usage WHERE xact = e.full_writer)
                 UNION ALL
                (SELECT *, xmin FROM weir.usage WHERE xact < e.full_writer ORDER BY xact DESC LIMIT 200000)) u
 WHERE u.writer = e.writer
   AND (e.negative <> coalesce(u.value < 0, false)) IS NOT TRUE
   AND e.content IN (hash_record_extended(ROW (u.tenant_key, u.meter, coalesce(u.value, 1), u.at, u.dimensions, u.key), 0),
                     hash_record_extended(ROW (u.tenant_key, u.meter, coalesce(u.value, 1), NULL::timestamptz, u.dimensions, u.key), 0))
 LIMIT 1
$function$;
