-- Returns the mappings of an entry of usage.tables, each with a zone. An entry without time_zone keeps the zone that is
-- stored for it. It is refused if it begins to read times that have no zone: they could be hours off.
CREATE OR REPLACE FUNCTION weir.with_zone(name text, mappings jsonb)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    shared   jsonb := jsonb_path_query_first(mappings, '$.*');
    stored   jsonb := (SELECT mapping FROM weir.followed_meters WHERE source = name LIMIT 1);
    answered boolean := false; -- the stored zone is in use for such times
    zoneless text;
BEGIN
    IF shared IS NULL OR shared ? 'zone' THEN
        RETURN mappings;
    END IF;
    IF EXISTS (SELECT FROM unnest('{table,at,until,period_start,period_end}'::text[]) setting
                WHERE shared -> setting IS DISTINCT FROM stored -> setting) THEN
        zoneless := weir.zoneless_time(shared);
    END IF;
    IF zoneless IS NOT NULL AND stored IS NOT NULL THEN
        BEGIN
            answered := weir.zoneless_time(stored) IS NOT NULL;
        EXCEPTION WHEN undefined_column OR undefined_table OR invalid_schema_name THEN -- the settings follow a rename
            answered := true;
        END;
    END IF;
    IF zoneless IS NOT NULL AND NOT answered THEN
        RAISE EXCEPTION '% reads a date or a timestamp without a zone, so usage could be billed hours early or late. Give '
                        'this table the zone in which your application writes it, as in "time_zone: America/Los_Angeles". '
                        'For the usual timestamps of Rails, Django and Prisma, write "time_zone: UTC"',
                        CASE WHEN starts_with(zoneless, 'period') THEN 'its day or period' ELSE format('"%s"', zoneless) END;
    END IF;
    RETURN (SELECT jsonb_object_agg(key, value || jsonb_build_object('zone', coalesce(stored ->> 'zone', 'UTC')))
              FROM jsonb_each(mappings));
END
$function$;
