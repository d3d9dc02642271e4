-- Drops the triggers that weir.guard has created for a view.
CREATE OR REPLACE FUNCTION weir.unguard(view text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    EXECUTE (SELECT coalesce(string_agg(format('DROP TRIGGER %I ON %s', name, relation), ';'), '') FROM weir.guards(view) WHERE NOT cloned);
    UPDATE weir.views v SET guarded = false, final = NULL WHERE v.view = unguard.view;
END
$function$;
