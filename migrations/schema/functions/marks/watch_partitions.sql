-- Gives weir's triggers to the partitions that the application has added to a view's tables. A pass calls it just
-- before it commits, since writers of such a partition wait until then. A busy partition is left to the next pass.
CREATE OR REPLACE FUNCTION weir.watch_partitions(view text, mark name, tables regclass[])
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '20ms'
AS $function$
DECLARE
    began timestamptz := clock_timestamp();
    added regclass;
BEGIN
    FOR added IN SELECT oid FROM pg_class
                  WHERE oid = ANY (tables) AND relispartition AND pg_has_role(relowner, 'USAGE')
                    AND oid NOT IN (SELECT relation FROM weir.guards(view) WHERE NOT cloned) LOOP
        BEGIN
            PERFORM weir.watch_table(view, mark, added);
            SET LOCAL idle_in_transaction_session_timeout = '2s'; -- a frozen relay must not keep the lock
        EXCEPTION WHEN OTHERS THEN -- counting goes on, and weir.view_problem names the partition
            NULL;
        END;
        EXIT WHEN clock_timestamp() > began + interval '500 ms';
    END LOOP;
END
$function$;
