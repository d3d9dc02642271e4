-- Returns the JSON of a column or key without the texts that some SQL doesn't name, such as prompts. An object or array
-- stays whole if the SQL names it other than as a step of a path.
CREATE OR REPLACE FUNCTION weir.named_texts(document jsonb, name text, sql text, depth integer)
 RETURNS jsonb
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    type text := jsonb_typeof(document);
    step text := $$\w+(?=["')\]\s]*(::\w+[)\s]*)?(->|#>|\[|@>|\?)|,[^'{}]*\})$$;
BEGIN
    IF type IN ('number', 'boolean', 'null') OR regexp_split_to_array(lower(name), '\W+') <@ regexp_split_to_array(
        lower(CASE type WHEN 'string' THEN sql ELSE regexp_replace(sql, step, '', 'g') END), '\W+') THEN
        RETURN document;
    ELSIF type = 'string' OR depth = 0 THEN
        RETURN 'null';
    ELSIF type = 'array' THEN
        RETURN to_jsonb(ARRAY(SELECT weir.named_texts(value, name, sql, depth - 1) FROM jsonb_array_elements(document)));
    END IF;
    RETURN (SELECT coalesce(jsonb_object_agg(key, weir.named_texts(value, key, sql, depth - 1)), '{}')
              FROM jsonb_each(document));
END
$function$;
