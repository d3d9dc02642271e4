-- Creates the triggers that note a view's escaped rows on one table. A partition doesn't inherit them.
CREATE OR REPLACE FUNCTION weir.watch_table(view text, mark name, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN -- The names differ between tables, so that one can become a partition of another.
    EXECUTE (SELECT string_agg(format('CREATE TRIGGER %1$I %2$s ON %3$s %4$s EXECUTE FUNCTION weir.note_escape(%5$L, %6$L);
                                       ALTER TABLE %3$s ENABLE ALWAYS TRIGGER %1$I', -- also with session_replication_role = replica
                                      format('weir_%s_%s', job, left(md5(view || relation::oid), 8)), event, relation, rest, view, mark), ';')
               FROM (VALUES ('copied', 'AFTER INSERT', 'REFERENCING NEW TABLE new_rows'),
                            ('changed', 'AFTER UPDATE', 'REFERENCING OLD TABLE old_rows NEW TABLE new_rows'),
                            ('deleted', 'AFTER DELETE', 'REFERENCING OLD TABLE old_rows'),
                            ('emptied', 'BEFORE TRUNCATE', '')) t (job, event, rest));
END
$function$;
