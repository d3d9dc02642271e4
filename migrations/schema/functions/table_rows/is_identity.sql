-- Reports whether an event that has the key and time of an earlier one is the same row. A mere date doesn't say so,
-- and each whole quarter of an hour may be midnight in some zone.
CREATE OR REPLACE FUNCTION weir.is_identity(m weir.followed_meters, at timestamp with time zone)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT weir.has_primary_key(m) AND m.mapping ->> 'kind' <> 'period_counters' AND extract(epoch FROM at) % 900 <> 0
$function$;
