-- The hours in which the windows of some references begin, as outbox_window_idx writes them.
CREATE OR REPLACE FUNCTION weir.window_hours(refs text[])
 RETURNS text[]
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE
AS $function$
SELECT ARRAY(SELECT DISTINCT substring(ref COLLATE "C", '/\d{4}-\d\d-\d\dT\d\d:') FROM unnest(refs) ref)
$function$;
