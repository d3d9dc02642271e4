-- Returns a table of a view that has final rows with the mark 1, or NULL. They became final without weir's trigger.
CREATE OR REPLACE FUNCTION weir.unmarked(view text, mark name)
 RETURNS regclass
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
AS $function$
DECLARE
    final text := weir.final_of(view);
    t     regclass;
    stuck boolean;
BEGIN
    FOR t IN SELECT id FROM weir.tables_behind(view, mark) WHERE top AND final IS NOT NULL LOOP
        EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE %I = ''1'' AND (%s))', t, mark, final) INTO stuck;
        IF stuck THEN
            RETURN t;
        END IF;
    END LOOP;
    RETURN NULL;
EXCEPTION WHEN insufficient_privilege THEN
    RETURN NULL;
END
$function$;
