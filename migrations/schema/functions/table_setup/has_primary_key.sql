-- Reports whether the rows of a followed table have a key of their own. Otherwise weir.follow_table names an event by
-- its time, and the counter of a period by its tenant, so several rows may have one name.
-- It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.has_primary_key(m weir.followed_meters)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT strpos(m.row_key, CASE m.mapping ->> 'kind' WHEN 'period_counters' THEN 'weir_tenant' ELSE 'epoch FROM' END) = 0
$function$;
