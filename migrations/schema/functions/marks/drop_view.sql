-- Drops a view, and the triggers that depend on columns of its tables, so that the columns' types can change. Call
-- weir.restore_view in the same transaction. The view of customers that weir init has made goes along with a source's.
CREATE OR REPLACE FUNCTION weir.drop_view(view text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    dropped regclass[] := ARRAY(
        SELECT oid FROM pg_class
         WHERE oid = to_regclass(format('weir.%I', view))
            OR starts_with(view, 'source_') AND relname = 'weir_customers' AND relnamespace = to_regnamespace('public')
           AND relkind = 'v' AND pg_has_role(relowner, 'USAGE')
         ORDER BY relname <> 'weir_customers');
BEGIN
    IF view IN (SELECT 'source_' || source FROM weir.followed_meters EXCEPT SELECT v.view FROM weir.views v) THEN
        RETURN; -- the application's migration is older than the table's conversion
    END IF;
    UPDATE weir.views v
       SET saved = concat((SELECT string_agg(concat(
                          format('CREATE VIEW %1$s %2$s AS %3$s ALTER VIEW %1$s OWNER TO %4$s;', c.oid::regclass,
                                 'WITH (' || array_to_string(c.reloptions, ', ') || ')', pg_get_viewdef(c.oid), c.relowner::regrole),
                          (SELECT string_agg(format('GRANT SELECT ON %s TO %s;', c.oid::regclass, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END), '')
                             FROM aclexplode(c.relacl) WHERE privilege_type = 'SELECT')), '' ORDER BY array_position(dropped, c.oid::regclass))
                             FROM pg_class c WHERE c.oid = ANY (dropped)),
                          (SELECT string_agg(pg_get_triggerdef(id) || ';', '') FROM weir.guards(v.view) WHERE job IN ('begun', 'final') AND NOT cloned))
     WHERE v.view = drop_view.view AND to_regclass(format('weir.%I', v.view)) IS NOT NULL;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'weir.drop_view: weir.% is not the view of an attached table or a subscription', view USING ERRCODE = 'undefined_table';
    END IF;
    EXECUTE format('DROP VIEW %s;', array_to_string(dropped, ', '))
         || (SELECT coalesce(string_agg(format('DROP TRIGGER %I ON %s', name, relation), ';'), '') FROM weir.guards(view) WHERE job IN ('begun', 'final') AND NOT cloned);
END
$function$;
