-- Gives each outbox table its four functions, and drops those of former ones. The settings stand in them as static SQL, so
-- that Postgres keeps their plans but knows of no dependency on a column. Only moves call them.
-- internal/delivery/subscription/testdata/generated.sql shows those of one table.
CREATE OR REPLACE FUNCTION weir.create_move_functions()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
 SET client_min_messages TO 'warning'
AS $function$
DECLARE
    mover  constant regrole := (SELECT proowner FROM pg_proc WHERE oid = 'weir.move_searched'::regproc);
    wanted record;
    unused regprocedure;
BEGIN
    FOR unused IN
        SELECT oid
          FROM pg_proc, substring(proname FROM '^(?:usual|search|lookup|batch)_of_(.*)') subscription
         WHERE pronamespace = 'weir'::regnamespace AND subscription IS NOT NULL
           AND subscription NOT IN (SELECT name FROM weir.outbox_tables)
    LOOP
        EXECUTE format('DROP FUNCTION %s', unused);
    END LOOP;
    FOR wanted IN
        SELECT t.name AS subscription, f.*
          FROM weir.outbox_tables t,
               LATERAL (SELECT * FROM weir.usual_function_sql(t)
                         UNION ALL SELECT * FROM weir.search_function_sql(t)
                         UNION ALL SELECT * FROM weir.lookup_function_sql(t)
                         UNION ALL SELECT * FROM weir.batch_function_sql(t)) f
         WHERE f.body IS DISTINCT FROM (SELECT prosrc FROM pg_proc WHERE oid = to_regproc('weir.' || f.name)) COLLATE "C"
    LOOP
        PERFORM pg_advisory_xact_lock(weir.move_lock(wanted.subscription));
        EXECUTE format('DROP FUNCTION IF EXISTS weir.%1$I;
                        CREATE FUNCTION weir.%1$I(%2$s) LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS %3$L;
                        REVOKE ALL ON FUNCTION weir.%1$I FROM PUBLIC;
                        ALTER FUNCTION weir.%1$I OWNER TO %4$s', wanted.name, wanted.arguments, wanted.body, mover);
    END LOOP;
END
$function$;
