-- Removes the columns of weir.spare_columns from a result of weir.row_json. In a row that is one string they become
-- NULL, if the row has as many columns as the list. Such a row can't be read without the value of a NOT NULL domain.
CREATE OR REPLACE FUNCTION weir.without(data jsonb, spare name[], relation regclass)
 RETURNS jsonb
 LANGUAGE plpgsql
 STABLE STRICT
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
BEGIN
    IF jsonb_typeof(data) = 'object' THEN
        RETURN data - spare::text[];
    END IF;
    RETURN coalesce((SELECT to_jsonb('(' || string_agg(CASE WHEN spare[place] IS NULL OR typnotnull THEN field[1] ELSE '' END, ',' ORDER BY place) || ')')
                       FROM regexp_matches(substr(data #>> '{}', 2), '((?:"[^"]*")+|[^",)]*)[,)]', 'g') WITH ORDINALITY f (field, place)
                       LEFT JOIN pg_attribute ON attrelid = relation AND attname = spare[place]
                       LEFT JOIN pg_type t ON t.oid = atttypid
                     HAVING count(*) = cardinality(spare)), data);
END
$function$;
