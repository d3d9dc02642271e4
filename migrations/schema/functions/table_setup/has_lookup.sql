-- Reports whether SQL of usage.tables may read another table: it has a query, or calls a function of the application's.
CREATE OR REPLACE FUNCTION weir.has_lookup(sql text)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT sql ~* '(\m|\\[nrt])(select|table)\M|\.[\w\\"]+\s*\('
$function$;
