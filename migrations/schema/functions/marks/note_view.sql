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
BEGIN
    IF TG_OP = 'DELETE' THEN
        PERFORM weir.unguard(name);
    ELSIF EXISTS (SELECT FROM weir.tables_behind(name, 'weir_' || (changed ->> 'name'))) THEN
        PERFORM weir.guard(name);
    END IF;
    RETURN NULL;
EXCEPTION WHEN insufficient_privilege OR lock_not_available OR feature_not_supported THEN
    RAISE WARNING 'weir.%: weir couldn''t add or remove its triggers on the table that this view reads: %', name, SQLERRM;
    RETURN NULL;
END
$function$;
