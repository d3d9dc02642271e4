-- Returns the tables, functions and types that SQL of the settings names. Those always have their schema.
CREATE OR REPLACE FUNCTION weir.named_objects(sql text)
 RETURNS TABLE(namespace oid, object_name name)
 LANGUAGE sql
 STABLE ROWS 2
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT DISTINCT n.oid, parts[2]::name
  FROM regexp_matches(sql, $re$'[^']*'|--[^\n]*|((?:[[:alpha:]_][\w$]*|(?:"[^"]+")+)\s*\.\s*(?:[[:alpha:]_][\w$]*|(?:"[^"]+")+))$re$, 'g') found,
       parse_ident(found[1]) parts
  JOIN pg_namespace n ON nspname = parts[1]::name
$function$;
