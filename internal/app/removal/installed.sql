-- Lists what weir has in this database and on its server, by the catalog alone: the schema may be of any version, or
-- gone. Each row has a kind, a name, the statement that removes it, and why that can't or mustn't be run.
-- $1 is the configured publication, $2 the configured slot, and $3 the slots that have a checkpoint.
WITH here AS (
    SELECT oid, datname FROM pg_database WHERE datname = current_database()
), marks AS ( -- the columns of attached and subscribed tables
    SELECT c.oid, c.relowner, a.attnum, a.attname, a.attinhcount
      FROM pg_attribute a
      JOIN pg_class c ON c.oid = a.attrelid AND c.relkind IN ('r', 'p') AND c.relpersistence <> 't'
     WHERE starts_with(a.attname, 'weir_') AND a.atttypid = 'xid8'::regtype AND NOT a.attisdropped
       AND c.relnamespace IS DISTINCT FROM to_regnamespace('weir')
), members (class, id) AS MATERIALIZED ( -- of the schema
    SELECT 'pg_namespace'::regclass::oid, oid FROM pg_namespace WHERE nspname = 'weir'
     UNION
    SELECT classid, objid FROM pg_depend WHERE refclassid = 'pg_namespace'::regclass AND refobjid = to_regnamespace('weir')
     UNION
    SELECT 'pg_type'::regclass, oid FROM pg_type WHERE typnamespace = to_regnamespace('weir')
), triggers AS ( -- that weir.guard and weir.configure have made
    SELECT t.oid, t.tgname, t.tgrelid, t.tgparentid
      FROM pg_trigger t
      JOIN pg_class c ON c.oid = t.tgrelid AND c.relnamespace <> to_regnamespace('weir')
     WHERE starts_with(t.tgname, 'weir_') AND ('pg_proc'::regclass::oid, t.tgfoid) IN (TABLE members)
), publications AS (
    SELECT p.oid, p.pubname, p.pubowner,
           p.puballtables OR EXISTS (SELECT FROM pg_publication_tables t
                                      WHERE t.pubname = p.pubname AND t.schemaname <> 'weir' AND p.pubname <> 'weir_inserts'
                                        AND format('%I.%I', t.schemaname, t.tablename)::regclass NOT IN (SELECT oid FROM marks)) AS shared
      FROM pg_publication p
     WHERE p.pubname IN ('weir', 'weir_inserts', $1::text)
), dependents AS ( -- what CASCADE would take along, or DROP COLUMN fail for
    SELECT DISTINCT CASE WHEN r.oid IS NULL THEN pg_describe_object(d.classid, d.objid, d.objsubid)
                         ELSE pg_describe_object('pg_class'::regclass, r.ev_class, 0) END AS name
      FROM pg_depend d
      LEFT JOIN pg_rewrite r ON d.classid = 'pg_rewrite'::regclass AND r.oid = d.objid AND r.rulename = '_RETURN'
      LEFT JOIN pg_publication_rel p ON d.classid = 'pg_publication_rel'::regclass AND p.oid = d.objid
     WHERE d.deptype = 'n'
       AND CASE WHEN (d.refclassid, d.refobjid) IN (TABLE members) AND p.oid IS NULL
                  OR d.refclassid = 'pg_class'::regclass AND (d.refobjid, d.refobjsubid) IN (SELECT oid, attnum FROM marks)
                THEN (d.classid, d.objid) NOT IN (TABLE members)
                     AND (pg_identify_object_as_address(d.classid, d.objid, d.objsubid)).object_names[1] <> 'weir' END
       AND (d.classid <> 'pg_trigger'::regclass OR d.objid NOT IN (SELECT oid FROM triggers))
       AND (p.oid IS NULL OR p.prpubid NOT IN (SELECT oid FROM publications WHERE pubname = 'weir' OR NOT shared))
), named AS (
    SELECT r.oid, r.rolname, r.rolsuper
      FROM pg_roles r
     WHERE r.rolname IN ('weir_producer', 'weir_relay', 'weir_operator', 'weir_reader', 'weir_consumer', 'weir_stream')
        OR starts_with(r.rolname, 'weir_')
           AND r.oid IN (SELECT a.grantee FROM pg_namespace n, aclexplode(n.nspacl) a WHERE n.nspname = 'weir' AND a.grantee <> n.nspowner)
), roles AS (
    SELECT r.*, u.*,
           u.elsewhere OR EXISTS (SELECT FROM pg_stat_activity a, here WHERE a.usesysid = r.oid AND a.datid <> here.oid) AS used
      FROM named r, LATERAL (
           SELECT coalesce(bool_or(d.dbid <> here.oid AND (d.classid, d.objid) <> ('pg_database'::regclass, here.oid)), false) AS elsewhere,
                  coalesce(bool_or(d.deptype <> 'a'), false) AS owns, count(*) > 0 AS granted
             FROM pg_shdepend d, here
            WHERE d.refclassid = 'pg_authid'::regclass AND d.refobjid = r.oid AND d.classid <> 'pg_auth_members'::regclass
              AND NOT (d.dbid = here.oid AND (d.classid, d.objid) IN (TABLE members))) u
)
SELECT 'trigger', format('%I on %s', tgname, tgrelid::regclass), format('DROP TRIGGER IF EXISTS %I ON %s', tgname, tgrelid::regclass), ''
  FROM triggers
 WHERE tgparentid = 0
 UNION ALL
SELECT 'publication', pubname, format('DROP PUBLICATION %I', pubname), CASE WHEN shared AND pubname <> 'weir' THEN 'it publishes other tables too' ELSE '' END
  FROM publications
 UNION ALL
SELECT 'schema', 'weir', 'DROP SCHEMA weir CASCADE', '' FROM pg_namespace WHERE nspname = 'weir'
 UNION ALL
SELECT 'column', format('%s.%I', oid::regclass, attname), format('ALTER TABLE %s DROP COLUMN %I', oid::regclass, attname), ''
  FROM marks
 WHERE attinhcount = 0
 UNION ALL
SELECT DISTINCT 'index', i.oid::regclass::text, '', '' -- goes with its column
  FROM marks m
  JOIN pg_depend d ON d.refclassid = 'pg_class'::regclass AND (d.refobjid, d.refobjsubid) = (m.oid, m.attnum) AND d.classid = 'pg_class'::regclass
  JOIN pg_class i ON i.oid = d.objid AND i.relkind IN ('i', 'I') AND NOT i.relispartition
 UNION ALL
SELECT 'slot', slot_name, format('SELECT pg_drop_replication_slot(%L)', slot_name),
       CASE WHEN slot_name = ANY ($2::text || $3::text[]) THEN '' ELSE 'only its name suggests that it belongs to weir' END
  FROM pg_replication_slots
 WHERE database = current_database() AND plugin = 'pgoutput' AND NOT temporary
   AND (slot_name = ANY ($2::text || $3::text[]) OR slot_name LIKE '%weir%' AND NOT active)
 UNION ALL
SELECT 'role', rolname, statement,
       CASE WHEN used THEN 'another database uses it'
            WHEN rolname = 'weir_stream' -- it has no privilege by which to tell
                 AND (EXISTS (SELECT FROM roles WHERE used)
                      OR EXISTS (SELECT FROM pg_replication_slots WHERE database <> current_database() AND slot_name LIKE '%weir%'))
            THEN 'weir is also installed in another database'
            WHEN owns THEN 'it owns other objects, or other objects refer to it'
            WHEN granted AND EXISTS (SELECT FROM pg_auth_members m JOIN pg_roles l ON l.oid = m.member WHERE m.roleid = r.oid AND l.rolname <> current_user)
            THEN 'its members get other privileges through it'
            WHEN rolname IN (current_user, session_user) THEN 'this command is connected as that role'
            WHEN NOT droppable THEN format('%I may not drop it, so have an administrator run %s afterwards', current_user, statement)
            ELSE '' END
  FROM roles r, LATERAL (
       SELECT concat(CASE WHEN granted THEN format('DROP OWNED BY %I; ', r.rolname) END, format('DROP ROLE %I', r.rolname)),
              me.rolsuper
              OR me.rolcreaterole AND NOT r.rolsuper
                 AND (current_setting('server_version_num')::int < 160000 OR pg_has_role(r.oid, 'MEMBER WITH ADMIN OPTION'))
                 AND (NOT granted OR pg_has_role(r.oid, 'USAGE')) -- for DROP OWNED
         FROM pg_roles me
        WHERE me.rolname = current_user) d (statement, droppable)
 UNION ALL
SELECT 'caller', p.oid::regprocedure::text, '', '' -- Postgres doesn't know what a function's text depends on
  FROM pg_proc p
 WHERE p.pronamespace IS DISTINCT FROM to_regnamespace('weir') AND p.prosrc ~* '\mweir"?\."?[a-z]'
 UNION ALL
SELECT 'obstacle', name || ' depends on weir', '', 'drop or change it' FROM dependents
 UNION ALL
SELECT 'obstacle', format('process %s reads the slot %s', active_pid, slot_name), '', 'stop the relays'
  FROM pg_replication_slots
 WHERE database = current_database() AND slot_name = ANY ($2::text || $3::text[]) AND active
 UNION ALL
SELECT DISTINCT 'obstacle', format('some of the objects to remove belong to %s', owner::regrole), '', 'connect as that role, or as a member of it'
  FROM (SELECT nspowner FROM pg_namespace WHERE nspname = 'weir'
         UNION SELECT relowner FROM marks
         UNION SELECT pubowner FROM publications WHERE pubname = 'weir' OR NOT shared) o (owner)
 WHERE NOT pg_has_role(owner, 'USAGE')
 UNION ALL
SELECT 'obstacle', 'the schema weir has tables, but no table weir.migrations', '', 'if the schema is weir''s, run DROP SCHEMA weir CASCADE, and then this command again'
 WHERE EXISTS (SELECT FROM pg_class WHERE relnamespace = to_regnamespace('weir'))
   AND NOT EXISTS (SELECT FROM pg_class WHERE relnamespace = to_regnamespace('weir') AND relname = 'migrations')
 ORDER BY 1, 2
