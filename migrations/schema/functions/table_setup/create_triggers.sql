-- Creates the triggers of a followed table, and their function. That runs as the owner of the schema weir, whoever
-- applies the settings: an administrator may leave, or have rights that the application's functions must not get.
--
-- Postgres lists the old and the new rows of a statement in the same order. A statement that names a partition fires no
-- statement trigger of the parent, so an inherited row trigger takes over while no statement on the parent runs.
-- It also takes over for a MERGE, whose transition tables mistake a row that moves to another partition. To row
-- triggers, such a move is the DELETE of a row that was about to be updated, and then an INSERT.
-- Deletions are counted apart, since one statement may move rows from a partition into the parent.
CREATE OR REPLACE FUNCTION weir.create_triggers(name text, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    called  text := format('weir.%I()', 'table_' || name);
    idle    text := $$coalesce(current_setting('weir.%s_$$ || name || $$', true), '') IN ('', '0')$$; -- no statement on the parent runs
    timed   boolean := EXISTS (SELECT FROM weir.followed_meters WHERE source = name AND mapping ->> 'kind' !~ '^(lifetime_|restarting_|)counters');
    tree    regclass[] := relation || ARRAY(SELECT relid FROM pg_partition_tree(relation));
    place   text := 'concat(OLD.tableoid, OLD.ctid)';
    owner   regrole := (SELECT nspowner FROM pg_namespace WHERE nspname = 'weir');
    step    text;
BEGIN
    PERFORM weir.check_trigger_owner(name, relation, owner);
    IF NOT pg_has_role((SELECT proowner FROM pg_proc WHERE oid = to_regprocedure(called)), 'USAGE') -- the schema's owner may only drop it
       OR EXISTS (SELECT FROM pg_trigger WHERE tgfoid = to_regprocedure(called) AND tgrelid <> ALL (tree)) THEN -- the table was replaced
        EXECUTE format('DROP FUNCTION %s CASCADE', called);
    END IF;
    PERFORM weir.create_trigger_function(name, relation);
    EXECUTE format('ALTER FUNCTION %s OWNER TO %s', called, owner);
    FOR step IN
        SELECT format('REVOKE ALL ON FUNCTION %s FROM %s', called, grantee::regrole)
          FROM pg_proc, aclexplode(proacl)
         WHERE oid = called::regprocedure AND grantee <> proowner
         UNION ALL -- whoever adds a partition needs it
        SELECT format('GRANT EXECUTE ON FUNCTION %s TO %s', called, relowner::regrole)
          FROM pg_class WHERE oid = relation AND relkind = 'p'
         UNION ALL
        SELECT format('CREATE OR REPLACE TRIGGER %1$I %2$s ON %3$s %4$s EXECUTE FUNCTION weir.%5$I(%6$s);
                       ALTER TABLE %3$s ENABLE ALWAYS TRIGGER %1$I', 'weir_' || name || job, event, oid::regclass, rest,
                      'table_' || name, CASE relkind WHEN 'p' THEN quote_literal(change) END)
          FROM pg_class, LATERAL (VALUES
               ('_insert', 'AFTER INSERT', 'REFERENCING NEW TABLE new_rows', -1, true),
               ('_update', 'AFTER UPDATE', 'REFERENCING OLD TABLE old_rows NEW TABLE new_rows', -1, true),
               ('_delete', 'AFTER DELETE', CASE WHEN relkind <> 'p' THEN 'REFERENCING OLD TABLE old_rows' ELSE
                format('FOR EACH ROW WHEN (%s AND current_setting(''weir.place'', true) IS DISTINCT FROM %s)', format(idle, 'out'), place) END, NULL, timed),
               ('_before_delete', 'BEFORE DELETE', '', 1, timed AND relkind = 'p'),
               ('_after_delete', 'AFTER DELETE', 'REFERENCING OLD TABLE old_rows', -1, timed AND relkind = 'p'),
               ('_empty', 'AFTER TRUNCATE', '', NULL, timed),
               ('_parent', 'BEFORE INSERT OR UPDATE', '', 1, relkind = 'p'),
               ('_row', 'AFTER INSERT OR UPDATE', format('FOR EACH ROW WHEN (%s)', format(idle, 'in')), 0, relkind = 'p'),
               ('_place', 'BEFORE UPDATE', format('FOR EACH ROW WHEN (set_config(''weir.place'', %s, true) IS NULL)',
                                                  place), 0, relkind = 'p'),
               ('_move', 'AFTER DELETE',
                format('FOR EACH ROW WHEN (%s AND current_setting(''weir.place'', true) = %s)', format(idle, 'in'), place),
                0, relkind = 'p')) t (job, event, rest, change, wanted)
         WHERE wanted AND oid = relation
    LOOP
        EXECUTE step;
    END LOOP;
END
$function$;
