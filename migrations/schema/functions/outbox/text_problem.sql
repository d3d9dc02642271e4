-- Returns what is wrong with a text field of a payload, or NULL.
CREATE OR REPLACE FUNCTION weir.text_problem(payload jsonb, field text)
 RETURNS text
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE
 SET search_path TO 'pg_catalog', 'pg_temp'
RETURN CASE WHEN (COALESCE(jsonb_typeof((payload -> field)), 'null'::text) = 'null'::text) THEN weir.missing_field_message(payload, field, 'missing'::text) WHEN (jsonb_typeof((payload -> field)) <> 'string'::text) THEN format('%s_invalid: %s is not a string: %s'::text, field, field, weir.excerpt((payload -> field))) WHEN ((payload ->> field) = ''::text) THEN weir.missing_field_message(payload, field, 'empty'::text) WHEN (NOT weir.short((payload ->> field))) THEN format('%s_invalid: %s has spaces around it, control characters, or more than 100 characters'::text, field, field) ELSE NULL::text END;
