-- Returns the entries of a mapping that are SQL expressions.
CREATE OR REPLACE FUNCTION weir.mapping_pieces(mapping jsonb)
 RETURNS TABLE(setting text, sql text)
 LANGUAGE sql
 IMMUTABLE ROWS 8
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT * FROM jsonb_each_text(mapping - '{table,kind,zone,since,reinserted}'::text[])
$function$;
