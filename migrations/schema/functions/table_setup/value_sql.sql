-- Returns the SQL of a meter's value for its triggers. No comparison can tell later what a counter has gained while it
-- lacked its price. So if it is inside the filter, and only a lookup can have made it NULL, the SQL fails.
CREATE OR REPLACE FUNCTION weir.value_sql(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    sql   jsonb := weir.mapping_sql(m);
    value text := format(E'(%s\n)::numeric', sql ->> 'value');
BEGIN
    IF m.mapping ->> 'kind' NOT LIKE '%counters' OR NOT weir.has_lookup(m.mapping ->> 'value') THEN
        RETURN value;
    END IF;
    RETURN format(E'coalesce(%s, CASE WHEN (%s\n)%s THEN weir.missing_price() END)', value, sql ->> 'where',
                  (SELECT string_agg(format(' AND %I IS NOT NULL', name), '')
                     FROM jsonb_object_keys(m.columns) name WHERE weir.mentions(sql ->> 'value', name)));
END
$function$;
