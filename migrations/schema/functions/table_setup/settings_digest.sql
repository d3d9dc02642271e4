-- Changes whenever the settings of a followed meter do, or its table is replaced.
CREATE OR REPLACE FUNCTION weir.settings_digest(m weir.followed_meters)
 RETURNS text
 LANGUAGE sql
 STABLE
AS $function$
SELECT md5(concat_ws(' ', m.mapping, m.row_key, m.relation, extract(epoch FROM m.began), extract(epoch FROM m.mapped_from)))
$function$;
