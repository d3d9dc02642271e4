-- Returns when a meter's table was last truncated, or NULL.
CREATE OR REPLACE FUNCTION weir.truncated_at(m weir.followed_meters)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE
AS $function$
SELECT max(deleted_at) FROM weir.deleted_rows WHERE (at, meter, source) = ('infinity', m.meter, m.source)
$function$;
