DROP INDEX CONCURRENTLY IF EXISTS weir.staged_rows_xact_idx;
CREATE INDEX CONCURRENTLY staged_rows_xact_idx ON weir.staged_rows (xact);

CREATE TABLE IF NOT EXISTS weir.views (
    view    text COLLATE "C" PRIMARY KEY,
    mark    name NOT NULL,
    tables  regclass[] NOT NULL DEFAULT '{}',
    names   text[] NOT NULL DEFAULT '{}',
    columns name[] NOT NULL DEFAULT '{}',
    guarded boolean,
    writes  numeric,
    final   text,
    saved   text
);

CREATE TABLE IF NOT EXISTS weir.escaped_rows (
    view      text COLLATE "C" NOT NULL,
    id        bigint GENERATED ALWAYS AS IDENTITY,
    what      text NOT NULL CHECK (what IN ('copied', 'changed', 'deleted', 'renewed', 'lost')),
    relation  regclass NOT NULL,
    mark      xid8 NOT NULL,
    data      jsonb NOT NULL,
    was       jsonb,
    certain   boolean NOT NULL DEFAULT false,
    noted_by  xid8 NOT NULL DEFAULT pg_current_xact_id(),
    noted_at  timestamptz NOT NULL DEFAULT clock_timestamp(),
    PRIMARY KEY (view, id)
);

CREATE INDEX IF NOT EXISTS escaped_rows_open_idx ON weir.escaped_rows (view, mark) WHERE NOT certain;

CREATE TABLE IF NOT EXISTS weir.tallies (
    view    text COLLATE "C" NOT NULL,
    mark    xid8 NOT NULL,
    id      bigint GENERATED ALWAYS AS IDENTITY,
    rows    bigint NOT NULL,
    removed bigint[],
    PRIMARY KEY (view, mark, id)
);

CREATE INDEX IF NOT EXISTS tallies_removed_idx ON weir.tallies (view) WHERE rows <= 0;

-- weir:after-objects

INSERT INTO weir.views (view, mark)
SELECT 'source_' || source, 'weir_xact' FROM weir.cursors WHERE source <> 'usage'
 UNION ALL
SELECT 'subscription_' || name, 'weir_' || name FROM weir.subscriptions
    ON CONFLICT DO NOTHING;

-- This step has its own copy of each function that it calls, as the function was in version 47.
CREATE FUNCTION weir.tables_behind_v47(view text, mark name) RETURNS TABLE (id regclass, name text, top boolean, columns name[], secured regclass)
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
WITH RECURSIVE reads (id, number, through) AS (
    SELECT to_regclass(format('weir.%I', view))::oid, 0, 0::oid
     UNION
    SELECT d.refobjid, d.refobjsubid, r.id
      FROM reads r
      JOIN pg_rewrite w ON w.ev_class = r.id AND w.rulename = '_RETURN'
      JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = w.oid AND d.refclassid = 'pg_class'::regclass
), whole (id) AS (
    SELECT r.id
      FROM (SELECT DISTINCT id, through FROM reads) r
     WHERE (SELECT ev_action::text FROM pg_rewrite WHERE ev_class = r.through AND rulename = '_RETURN')
           LIKE format('%%:varattno 0 :vartype %s %%', (SELECT reltype FROM pg_class WHERE oid = r.id))
), marked (id, columns) AS (
    SELECT r.id, array_agg(DISTINCT a.attname ORDER BY a.attname)
      FROM reads r
      JOIN pg_attribute a ON a.attrelid = r.id AND (a.attnum = r.number
           OR r.id IN (TABLE whole) AND a.attnum > 0 AND NOT a.attisdropped AND NOT (a.atttypid = 'xid8'::regtype AND starts_with(a.attname, 'weir_')))
     GROUP BY r.id
    HAVING bool_or(a.attname = mark)
     UNION
    SELECT i.inhrelid, m.columns FROM marked m JOIN pg_inherits i ON i.inhparent = m.id
)
SELECT c.oid::regclass, c.oid::regclass::text,
       NOT (c.relispartition AND EXISTS (SELECT FROM pg_inherits WHERE inhrelid = c.oid AND inhparent IN (SELECT id FROM marked))), m.columns,
       (SELECT min(t.oid)::regclass
          FROM reads r
          JOIN pg_class t ON t.oid = r.id AND t.relrowsecurity
          JOIN pg_class v ON v.oid = r.through
          JOIN pg_roles u ON u.rolname = CASE WHEN v.reloptions::text ~* 'security_invoker=(t|on|y|1)' THEN session_user ELSE pg_get_userbyid(v.relowner) END
         WHERE NOT (u.rolsuper OR u.rolbypassrls OR pg_has_role(u.oid, t.relowner, 'USAGE') AND NOT t.relforcerowsecurity)
           AND (SELECT bool_and(polpermissive) AND bool_or(pg_get_expr(polqual, polrelid) = 'true')
                  FROM pg_policy, unnest(polroles) grantee
                 WHERE polrelid = t.oid AND polcmd IN ('r', '*') AND (grantee = 0 OR pg_has_role(u.oid, grantee, 'USAGE'))) IS NOT TRUE)
  FROM marked m
  JOIN pg_class c ON c.oid = m.id AND c.relkind IN ('r', 'p')
$$;

CREATE FUNCTION weir.note_tables_v47(view text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = note_tables_v47.view);
    behind  record;
    other   regclass;
    shared  text; -- the columns that all of these tables have
    waiting CONSTANT text := 'SELECT ROW(%s)::text FROM ONLY %s WHERE %I = ''1''';
    lost    bigint;
BEGIN
    WITH b AS (SELECT * FROM weir.tables_behind_v47(view, known.mark))
    SELECT ARRAY(SELECT id FROM b ORDER BY 1) AS tables, ARRAY(SELECT name FROM b WHERE top) AS names,
           ARRAY(SELECT DISTINCT unnest(columns) FROM b ORDER BY 1) AS columns
      INTO behind;
    IF behind.tables = '{}' OR known.tables = behind.tables AND known.columns = behind.columns AND known.names @> behind.names THEN
        RETURN;
    END IF;
    FOR other IN SELECT attrelid FROM pg_attribute
                  WHERE known.final IS NOT NULL AND attrelid = ANY (known.tables) AND attrelid <> ALL (behind.tables) AND attname = known.mark LOOP
        shared := array_to_string(ARRAY(SELECT quote_ident(attname) FROM pg_attribute WHERE attrelid = ANY (behind.tables || other) AND attnum > 0 AND NOT attisdropped
                                         GROUP BY attname HAVING count(*) > cardinality(behind.tables)), ', ');
        BEGIN
            EXECUTE format('SELECT count(*) FROM (%s EXCEPT ALL (%s)) w', format(waiting, shared, other, known.mark),
                           (SELECT string_agg(format(waiting, shared, t, known.mark), ' UNION ALL ') FROM unnest(behind.tables) t)) INTO lost;
            INSERT INTO weir.escaped_rows (view, what, relation, mark, data, certain)
            SELECT known.view, 'lost', other, '1', jsonb_build_object('rows', lost), true
             WHERE lost > 0 AND NOT EXISTS (SELECT FROM weir.escaped_rows e WHERE e.view = known.view AND e.relation = other AND e.mark = '1');
        EXCEPTION WHEN insufficient_privilege THEN
            NULL;
        END;
    END LOOP;
    UPDATE weir.views v
       SET tables = behind.tables, columns = behind.columns,
           writes = coalesce(v.writes, (SELECT sum(pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)) FROM unnest(behind.tables) t)),
           names = ARRAY(SELECT unnest(behind.names) UNION SELECT n FROM unnest(v.names) n WHERE n <> ALL (v.tables::text[]))
     WHERE v.view = known.view;
END
$$;

SELECT weir.note_tables_v47(view) FROM weir.views;

DROP FUNCTION weir.tables_behind_v47, weir.note_tables_v47;

-- Whoever may read a cursor may ask what it misses.
DO $$ BEGIN
    EXECUTE (SELECT coalesce(string_agg(DISTINCT format('GRANT EXECUTE ON FUNCTION weir.view_problem TO %1$s; GRANT SELECT ON weir.tallies TO %1$s', grantee::regrole), ';'), '')
               FROM pg_class c, aclexplode(c.relacl)
              WHERE c.oid IN ('weir.cursors'::regclass, 'weir.subscriptions'::regclass) AND privilege_type = 'SELECT' AND grantee NOT IN (0, c.relowner));
END $$;
