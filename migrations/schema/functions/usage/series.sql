-- The series of a row of usage: those of its dimensions that the meter names, each as text.
CREATE OR REPLACE FUNCTION weir.series(given jsonb, names text[])
 RETURNS TABLE(dimensions text)
 LANGUAGE sql
 IMMUTABLE ROWS 1
AS $function$
SELECT coalesce(jsonb_object_agg(name, CASE jsonb_typeof(given -> name) WHEN 'number' THEN trim_scale((given ->> name)::numeric)::text
                                       ELSE given ->> name END), '{}')::text
  FROM unnest(names) name
 WHERE given ->> name IS NOT NULL
$function$;
