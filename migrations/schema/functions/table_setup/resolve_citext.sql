-- Returns a query that compares citext as the application's SELECT does, or NULL if the given one does so already.
--
-- weir runs SQL with only pg_catalog in its search path, since others may write to other schemas. There, email = 'A'
-- would compare texts. So it becomes email OPERATOR(public.=) 'A'. Where that is impossible, the error has the code WR001.
CREATE OR REPLACE FUNCTION weir.resolve_citext(query text)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    own_path  constant text := 'pg_catalog, pg_temp';
    extension pg_extension;
    by_weir   record;
    by_select record;
    called    regprocedure;
BEGIN
    SELECT * INTO extension FROM pg_extension WHERE extname = 'citext';
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    by_weir := weir.parse_query(query, own_path);
    by_select := weir.parse_query(query, format('pg_catalog, %s, pg_temp', extension.extnamespace::regnamespace));

    SELECT p.oid INTO called
      FROM pg_proc p JOIN pg_language l ON l.oid = prolang
     WHERE p.oid = ANY (by_weir.uses) AND lanname IN ('sql', 'plpgsql') AND prosqlbody IS NULL
       AND concat(proconfig) !~ 'search_path='
       AND NOT EXISTS (SELECT FROM pg_depend WHERE (objid, refobjid, deptype) = (p.oid, extension.oid, 'e'))
       AND (EXISTS (SELECT FROM unnest(proargtypes::oid[]) type WHERE weir.is_citext(type))
            OR weir.special_columns(jsonb_build_object('value', prosrc)) <> '{}');
    IF FOUND THEN
        RAISE EXCEPTION 'the function % would compare citext as text: give it a search_path that has %, with ALTER FUNCTION',
                        called, extension.extnamespace::regnamespace USING ERRCODE = 'WR001';
    END IF;

    IF by_select.uses = by_weir.uses THEN
        RETURN NULL;
    ELSIF NOT by_select.uses <@ (by_weir.uses || ARRAY(SELECT objid FROM pg_depend WHERE (refobjid, deptype) = (extension.oid, 'e'))) THEN
        RAISE EXCEPTION 'a SELECT would take a function or an operator of this SQL from the schema %, but weir would take '
                        'it from pg_catalog: write it with its schema', extension.extnamespace::regnamespace USING ERRCODE = 'WR001';
    ELSIF (weir.parse_query(by_select.spelt_out, own_path)).uses <> by_select.uses THEN
        RAISE EXCEPTION 'weir can''t compare citext in IS DISTINCT FROM, NULLIF, USING or CASE column WHEN: write the '
                        'comparison with = or <>' USING ERRCODE = 'WR001';
    END IF;
    RETURN by_select.spelt_out;
END
$function$;
