CREATE OR REPLACE FUNCTION weir.window_hours(refs text[])
 RETURNS text[]
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE
AS $function$
SELECT ARRAY(SELECT DISTINCT substring(ref COLLATE "C", '/[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:') FROM unnest(refs) ref)
$function$;

DROP INDEX CONCURRENTLY IF EXISTS weir.packs_window_idx;
CREATE INDEX CONCURRENTLY packs_window_idx ON weir.packs USING gin (weir.window_hours(ref_starts) COLLATE "C") WHERE subject_kind = 'window'::text;
