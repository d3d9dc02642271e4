-- Reports whether SQL has a name as a whole word.
CREATE OR REPLACE FUNCTION weir.mentions(sql text, name text)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT CASE WHEN strpos(lower(replace(sql COLLATE "default", '""', '"')), lower(name COLLATE "default")) = 0 THEN false -- spares a regular expression
            ELSE sql ~* format('(?<!\w)%s(?!\w)', regexp_replace(name, '\W', '\\\&+', 'g')) END
$function$;
