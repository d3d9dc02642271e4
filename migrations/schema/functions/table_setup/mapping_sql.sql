-- Returns a meter's mapping as weir runs it. See weir.resolve_mapping.
CREATE OR REPLACE FUNCTION weir.mapping_sql(m weir.followed_meters)
 RETURNS jsonb
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT m.mapping || coalesce(m.resolved, '{}')
$function$;
