-- Returns a condition with its clocks five years ahead, so that it holds for rows that aren't due yet.
CREATE OR REPLACE FUNCTION weir.later_sql(condition text)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    word  constant text := $$(?<![\w."'])$$;
    clock constant text := '((pg_catalog\.)?(now|(clock|statement|transaction)_timestamp)\s*\(\s*\)'
                           '|(current_|local)timestamp\M(\s*\(\s*\d\s*\))?)';
BEGIN
    condition := regexp_replace(condition, word || clock, '(\& + make_interval(years => 5))', 'gi');
    RETURN regexp_replace(condition, word || 'current_date\M', '(\& + 5 * 365)', 'gi');
END
$function$;
