-- The hours in which the windows of some references begin, as outbox_window_idx writes them.
CREATE OR REPLACE FUNCTION weir.window_hours(refs text[])
 RETURNS text[]
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE
AS $function$
SELECT ARRAY(SELECT DISTINCT substring(ref COLLATE "C", '/[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:') FROM unnest(refs) ref)
$function$;
