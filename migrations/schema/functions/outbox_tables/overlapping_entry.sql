-- Returns the name of another entry that can make the same item of the same row, or NULL.
CREATE OR REPLACE FUNCTION weir.overlapping_entry(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT min(t.name)
  FROM weir.outbox_tables t, jsonb_array_elements(t.settings -> 'items') theirs, jsonb_array_elements(entry.settings -> 'items') ours
 WHERE t.relation = entry.relation AND t.settings ->> 'set' <> coalesce(entry.settings ->> 'set', '')
   AND (theirs -> 'lane', theirs -> 'suffix') = (ours -> 'lane', ours -> 'suffix')
$function$;
