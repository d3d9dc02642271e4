-- Returns the first of a mapping's times that depends on the session's zone, or NULL. That is one in which Postgres
-- turns a date, or a timestamp without a zone, into a timestamptz.
CREATE OR REPLACE FUNCTION weir.zoneless_time(mapping jsonb)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    casts    oid[] := '{timestamptz(date), timestamptz(timestamp), "timestamptz(date, time)"}'::regprocedure[];
    setting  text;
    zoneless boolean;
BEGIN
    FOREACH setting IN ARRAY '{at,until,period_start,period_end}'::text[] LOOP
        CONTINUE WHEN NOT mapping ? setting;
        EXECUTE format(E'CREATE VIEW weir.parsed_query AS SELECT (%s\n)::timestamptz AS at FROM %s %I', mapping ->> setting,
                       (mapping ->> 'table')::regclass, (parse_ident(mapping ->> 'table'))[2]);
        SELECT bool_or(id[1]::oid = ANY (casts)) INTO zoneless
          FROM pg_rewrite, regexp_matches(ev_action::text, ':funcid (\d+)', 'g') id
         WHERE ev_class = to_regclass('weir.parsed_query');
        DROP VIEW weir.parsed_query;
        IF zoneless THEN
            RETURN setting;
        END IF;
    END LOOP;
    RETURN NULL;
END
$function$;
