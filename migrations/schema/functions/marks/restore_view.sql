-- Creates what weir.drop_view has dropped, with the view's owner and readers.
CREATE OR REPLACE FUNCTION weir.restore_view(view text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    statements text := (SELECT saved FROM weir.views v WHERE v.view = restore_view.view);
BEGIN
    IF view IN (SELECT 'source_' || source FROM weir.followed_meters EXCEPT SELECT v.view FROM weir.views v) THEN
        RETURN; -- the application's migration is older than the table's conversion
    END IF;
    IF statements IS NULL THEN
        RAISE EXCEPTION 'weir.restore_view: weir.drop_view hasn''t dropped weir.%', view USING ERRCODE = 'undefined_object';
    END IF;
    EXECUTE statements;
    PERFORM weir.close_view(view);
    UPDATE weir.views v SET saved = NULL WHERE v.view = restore_view.view;
EXCEPTION WHEN undefined_column OR undefined_table THEN
    RAISE EXCEPTION 'weir.restore_view: %', SQLERRM USING ERRCODE = SQLSTATE,
        HINT = 'Rename columns and tables before weir.drop_view or after weir.restore_view: the view follows a new name by itself.';
END
$function$;
