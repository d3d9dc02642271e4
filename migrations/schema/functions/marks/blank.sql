-- Returns a value of a type that says nothing, for a column that needs one. NULL if weir knows none.
CREATE OR REPLACE FUNCTION weir.blank(type regtype)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RETURN (SELECT CASE WHEN typcategory = 'S' OR type = 'bytea'::regtype THEN ''
                        WHEN typcategory = 'A' OR type IN ('json'::regtype, 'jsonb'::regtype) THEN '{}'
                        WHEN typcategory IN ('N', 'B') THEN '0'
                        WHEN typcategory = 'I' THEN '0.0.0.0'
                        WHEN type = 'uuid'::regtype THEN repeat('0', 32)
                        WHEN type = ANY ('{date, timestamp, timestamptz}'::regtype[]) THEN 'epoch' END
              FROM pg_type
             WHERE oid = type AND typtype = 'b');
END
$function$;
