-- Lets Postgres parse a query under a search path, without running it. It returns the query with all schemas spelt out,
-- and the operators and functions that it uses beyond those of pg_catalog.
CREATE OR REPLACE FUNCTION weir.parse_query(query text, path text, OUT spelt_out text, OUT uses oid[])
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    statement text := format(E'CREATE VIEW weir.parsed_query AS %s\n', query);
BEGIN
    PERFORM set_config('search_path', path, true);
    EXECUTE statement;
    SET LOCAL search_path = pg_catalog, pg_temp;
    spelt_out := rtrim(pg_get_viewdef(to_regclass('weir.parsed_query')), ';');
    uses := ARRAY(SELECT id[1]::oid
                    FROM pg_rewrite, regexp_matches(ev_action::text, ':(?:opno|funcid|aggfnoid) (\d+)', 'g') id
                   WHERE ev_class = to_regclass('weir.parsed_query') AND id[1]::oid >= 16384
                   ORDER BY 1);
    DROP VIEW weir.parsed_query;
END
$function$;
