-- Reports whether an event that has the key and time of an earlier one is the same row. A mere date doesn't say so.
-- If the time is a part of the key, each whole quarter of an hour may be one, since it is midnight in some zone.
CREATE OR REPLACE FUNCTION weir.is_identity(m weir.followed_meters, at timestamp with time zone)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT weir.has_primary_key(m) AND m.mapping ->> 'kind' <> 'period_counters'
   AND (extract(epoch FROM at) % 900 <> 0 OR NOT weir.mentions(m.row_key, m.mapping ->> 'at')
        AND at <> date_trunc('day', at, m.mapping ->> 'zone') AND at <> date_trunc('day', at, 'UTC'))
$function$;
