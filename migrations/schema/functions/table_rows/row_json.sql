-- Returns a row as JSON. to_jsonb would run a cast that a type's owner has written, with this schema's privileges: in a
-- database that has such a cast, the row becomes one string.
CREATE OR REPLACE FUNCTION weir.row_json(r anyelement)
 RETURNS jsonb
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF EXISTS (SELECT FROM pg_cast c JOIN pg_proc p ON p.oid = c.castfunc JOIN pg_language l ON l.oid = p.prolang
                WHERE c.oid >= 16384 AND c.casttarget IN ('json'::regtype, 'jsonb'::regtype) AND l.lanname NOT IN ('c', 'internal')) THEN
        RETURN to_jsonb(format('%s', r));
    END IF;
    RETURN to_jsonb(r);
EXCEPTION WHEN data_exception THEN -- json takes text that jsonb doesn't
    RETURN to_jsonb(format('%s', r));
END
$function$;
