-- Has Postgres plan each statement of a move, and runs none. So it raises what would fail without rows: a missing
-- column, type or privilege, row security, or a rule.
CREATE OR REPLACE FUNCTION weir.plan_move(entry weir.outbox_tables)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    statements record := weir.move_sql(entry);
    statement  text;
BEGIN
    EXECUTE 'EXPLAIN ' || weir.page_sql(entry, 'search') USING 1, '{}'::text[], '{}'::text[];
    FOREACH statement IN ARRAY ARRAY[statements.locking, statements.enqueueing, statements.marking] LOOP
        EXECUTE 'EXPLAIN ' || statement USING '{}'::integer[], '{}'::oid[], '{}'::tid[], '{}'::xid[], now(), '{}'::timestamptz[];
    END LOOP;
END
$function$;
