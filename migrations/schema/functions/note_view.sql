-- Keeps a row in weir.views for each cursor of a view. A subscription gets its triggers here, and an attached table from
-- weir usage attach. A role that doesn't own the tables leaves their triggers as they are.
CREATE OR REPLACE FUNCTION weir.note_view()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '2s'
AS $function$
DECLARE
    changed jsonb := to_jsonb(coalesce(NEW, OLD));
    name    text := coalesce('source_' || (changed ->> 'source'), 'subscription_' || (changed ->> 'name'));
    marked  name := 'weir_' || coalesce(changed ->> 'name', 'xact');
BEGIN
    IF name = 'source_usage' THEN
        RETURN NULL;
    END IF;
    DELETE FROM weir.escaped_rows WHERE view = name;
    DELETE FROM weir.views WHERE view = name;
    IF TG_OP = 'INSERT' THEN
        INSERT INTO weir.views (view, mark) VALUES (name, marked);
        PERFORM weir.note_tables(name);
    END IF;
    BEGIN
        IF TG_OP = 'DELETE' THEN
            PERFORM weir.unguard(name);
        ELSIF TG_TABLE_NAME = 'subscriptions' AND EXISTS (SELECT FROM weir.tables_behind(name, marked)) THEN
            PERFORM weir.guard(name);
        END IF;
    EXCEPTION WHEN insufficient_privilege THEN
        RAISE WARNING 'weir.%: the triggers of its table stay as they are: %', name, SQLERRM;
    END;
    RETURN NULL;
END
$function$;
