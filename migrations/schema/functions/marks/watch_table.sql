-- Creates the triggers that note a view's escaped rows on one table. A partition doesn't inherit them.
CREATE OR REPLACE FUNCTION weir.watch_table(view text, mark name, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    called name;
    part   text[];
BEGIN
    FOREACH part SLICE 1 IN ARRAY ARRAY[
        ['copied', 'AFTER INSERT', 'REFERENCING NEW TABLE new_rows'],
        ['changed', 'AFTER UPDATE', 'REFERENCING OLD TABLE old_rows NEW TABLE new_rows'],
        ['deleted', 'AFTER DELETE', 'REFERENCING OLD TABLE old_rows'],
        ['emptied', 'BEFORE TRUNCATE', '']] LOOP
        -- The names differ between tables, so that one can become a partition of another.
        called := format('weir_%s_%s', part[1], left(md5(view || relation::oid), 8));
        EXECUTE format('CREATE TRIGGER %I %s ON %s %s EXECUTE FUNCTION weir.note_escape(%L, %L)',
                       called, part[2], relation, part[3], view, mark);
        -- Also with session_replication_role = replica.
        EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER %I', relation, called);
    END LOOP;
END
$function$;
