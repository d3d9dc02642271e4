-- Revokes what default privileges have granted on a view, and makes it read-only: it has its owner's rights on the
-- application's tables. The view of customers that weir init has made goes along with a source's. A view that the
-- caller doesn't own stays as it is, and weir doctor reports it if it is exposed.
CREATE OR REPLACE FUNCTION weir.close_view(view text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    id regclass;
BEGIN
    FOR id IN SELECT oid FROM pg_class
               WHERE (relname = view::name AND relnamespace = 'weir'::regnamespace
                      OR starts_with(view, 'source_')
                         AND relname = 'weir_customers' AND relnamespace = to_regnamespace('public'))
                 AND relkind = 'v' AND pg_has_role(relowner, 'USAGE') LOOP
        EXECUTE concat((weir.exposure(id, defaults => true)).fix);
        -- Unlike a REVOKE, a trigger outlasts a later GRANT and a restore.
        IF pg_relation_is_updatable(id, false) > 0 THEN
            EXECUTE format('CREATE OR REPLACE TRIGGER weir_read_only INSTEAD OF INSERT OR UPDATE OR DELETE ON %s
                            FOR EACH ROW EXECUTE FUNCTION weir.refuse_write()', id);
        END IF;
    END LOOP;
END
$function$;
