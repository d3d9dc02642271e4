-- Is weir.catch_up_tables for a migration tool, which shows warnings but no results.
CREATE OR REPLACE FUNCTION weir.catch_up()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    sentence text;
BEGIN
    FOR sentence IN SELECT * FROM weir.catch_up_tables() LOOP
        RAISE WARNING '%', sentence;
    END LOOP;
END
$function$;
