-- +goose NO TRANSACTION
-- +goose Up

-- Triggers on an application's table ask whether a row still waits to become an item.
DROP INDEX CONCURRENTLY IF EXISTS weir.staged_rows_xact_idx;
CREATE INDEX CONCURRENTLY staged_rows_xact_idx ON weir.staged_rows (xact);

-- +goose StatementBegin
SET LOCAL lock_timeout = '2s';

-- What weir knows of the tables behind the view of an attached source or a subscription. Each move of the view's cursor
-- updates it. No transaction has the ids 0 to 2, so as marks they say why no cursor reads a row: 0, it isn't billed, as
-- one from before the attachment; 1, it isn't final yet; 2, it was billed under a mark that it has lost.
CREATE TABLE IF NOT EXISTS weir.views (
    view    text COLLATE "C" PRIMARY KEY,      -- source_NAME or subscription_NAME
    mark    name NOT NULL,                     -- the column for the transaction that wrote a row
    tables  regclass[] NOT NULL DEFAULT '{}',  -- those that have it, with their partitions
    names   text[] NOT NULL DEFAULT '{}',      -- all that the tables have had, without those of partitions
    columns name[] NOT NULL DEFAULT '{}',      -- those that the view reads
    guarded boolean,                           -- true after weir.guard, false after weir.unguard; NULL: nobody has chosen
    writes  numeric,                           -- the tables' updated and deleted rows by Postgres' statistics, at first
    final   text,                              -- the condition under which a row is complete; NULL: always
    saved   text                               -- the statements that undo weir.drop_view
);

-- Writes to an application's table that its cursor may not see. weir reads a row once, when the cursor passes the row's
-- mark. So it misses a row that is deleted before that moment, and one that is copied or changed after it.
CREATE TABLE IF NOT EXISTS weir.escaped_rows (
    view      text COLLATE "C" NOT NULL,
    id        bigint GENERATED ALWAYS AS IDENTITY,
    what      text NOT NULL CHECK (what IN ('copied', 'changed', 'deleted', 'renewed', 'lost')),
    relation  regclass NOT NULL,
    mark      xid8 NOT NULL,                                -- of a renewed row: the one that it had
    data      jsonb NOT NULL,                               -- the row; of lost rows, their number
    was       jsonb,                                        -- the row before the change
    certain   boolean NOT NULL DEFAULT false,               -- false: the cursor's next move decides whether it was missed
    noted_by  xid8 NOT NULL DEFAULT pg_current_xact_id(),
    noted_at  timestamptz NOT NULL DEFAULT clock_timestamp(),
    PRIMARY KEY (view, id)
);
CREATE INDEX IF NOT EXISTS escaped_rows_open_idx ON weir.escaped_rows (view, mark) WHERE NOT certain;

-- What the statements of an application have done to the number of its rows that wait for a cursor. The pass that takes
-- a mark must find that many rows with it: so weir learns of rows that vanish without a trigger, as in a DROP TABLE.
CREATE TABLE IF NOT EXISTS weir.tallies (
    view    text COLLATE "C" NOT NULL,
    mark    xid8 NOT NULL,
    id      bigint GENERATED ALWAYS AS IDENTITY,
    rows    bigint NOT NULL, -- how many more rows have the mark
    removed bigint[],        -- the keyed weir.digest of the counted rows that the mark's transaction has deleted
    PRIMARY KEY (view, mark, id)
);
CREATE INDEX IF NOT EXISTS tallies_removed_idx ON weir.tallies (view) WHERE rows <= 0;

-- Returns the cursor of a view.
CREATE OR REPLACE FUNCTION weir.counted(view text) RETURNS pg_snapshot
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF starts_with(view, 'source_') THEN
        RETURN (SELECT snapshot FROM weir.cursors WHERE source = substr(view, 8));
    END IF;
    RETURN (SELECT snapshot FROM weir.subscriptions WHERE name = substr(view, 14));
END
$$;

-- Returns the condition that a cursor hasn't passed a row, in a form that an index serves.
CREATE OR REPLACE FUNCTION weir.uncounted(mark name, counted pg_snapshot) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
SELECT format('(%1$I > ''0'' AND (%1$I >= %2$L OR %1$I = ANY (%3$L)))', mark, pg_snapshot_xmax(counted), ARRAY(SELECT pg_snapshot_xip(counted)))
$$;

-- Lists the tables whose marks a view reads, with their partitions and children. A top table inherits no row triggers
-- from another one of them. columns are those that the view reads of the table or its parent. secured is the same in all
-- rows: a table, perhaps a joined one, of which row security may hide rows from the view.
-- A reference to a whole row reads all columns but the marks. pg_depend doesn't list it: only the view's parse tree does.
CREATE OR REPLACE FUNCTION weir.tables_behind(view text, mark name) RETURNS TABLE (id regclass, name text, top boolean, columns name[], secured regclass)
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

-- Records which tables are behind a view. Rows that have left with a table while they waited to be final are noted as
-- lost, unless the view has equal ones. They don't stop the cursor, since they may never be final.
CREATE OR REPLACE FUNCTION weir.note_tables(view text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = note_tables.view);
    behind  record;
    other   regclass;
    shared  text; -- the columns that all of these tables have
    waiting CONSTANT text := 'SELECT ROW(%s)::text FROM ONLY %s WHERE %I = ''1''';
    lost    bigint;
BEGIN
    WITH b AS (SELECT * FROM weir.tables_behind(view, known.mark))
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

-- Lists the triggers that weir.guard has created for a view, with their clones on partitions.
CREATE OR REPLACE FUNCTION weir.guards(view text) RETURNS TABLE (id oid, relation regclass, name name, job text, cloned boolean, enabled boolean)
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
SELECT t.oid, t.tgrelid::regclass, t.tgname, split_part(t.tgname, '_', 2), t.tgparentid <> 0, t.tgenabled IN ('O', 'A')
  FROM pg_depend d
  JOIN pg_trigger t ON t.oid = d.objid
 WHERE d.refclassid = 'pg_proc'::regclass AND d.classid = 'pg_trigger'::regclass
   AND d.refobjid IN (to_regprocedure('weir.note_escape()'), to_regprocedure('weir.mark_final()'))
   AND split_part(encode(t.tgargs, 'escape'), E'\\000', 1) = view
$$;

-- Returns a view's condition for final rows, or NULL. It is read from the trigger, which follows renamed columns.
CREATE OR REPLACE FUNCTION weir.final_of(view text) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
SELECT coalesce((SELECT regexp_replace(substring(pg_get_triggerdef(id) FROM 'CASE\s+WHEN \((.*) IS TRUE\) THEN ''1''::xid8'), '(''[^'']*''|"[^"]*")|\mnew\.', '\1', 'g')
                   FROM weir.guards(v.view) WHERE job = 'begun' AND NOT cloned LIMIT 1), v.final)
  FROM weir.views v
 WHERE v.view = final_of.view AND v.final IS NOT NULL
$$;

-- Returns SQL for a hash of the columns that a view reads of a table, without the mark. No time zone changes the hash.
-- keyed adds the primary key, which tells a row from another with the same values. A table without one then gives NULL.
CREATE OR REPLACE FUNCTION weir.digest(view text, relation regclass, keyed boolean) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    key int2[];
BEGIN
    IF keyed THEN
        SELECT conkey INTO key FROM pg_constraint WHERE conrelid = relation AND contype = 'p';
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    RETURN (SELECT format('hash_record_extended(ROW(%s ROW(%s)::text), 0)', string_agg(format('%I,', attname), '' ORDER BY attname) FILTER (WHERE timed),
                          string_agg(quote_ident(attname), ', ' ORDER BY attname) FILTER (WHERE NOT timed))
              FROM weir.views v
              JOIN pg_attribute ON attrelid = relation AND attnum > 0 AND (attname = ANY (v.columns) OR attnum = ANY (key)) AND attname <> v.mark
             CROSS JOIN LATERAL (SELECT atttypid = ANY ('{date, timestamp, timestamptz}'::regtype[])) t (timed)
             WHERE v.view = digest.view);
END
$$;

-- Says why a view's cursor must not move, and after a colon what to do: it would pass rows that the view doesn't show,
-- or count rows twice. A subscription can't do the latter, since a row's item keeps its identifier.
-- It returns NULL if the cursor may move. Tables that the owner of this schema may not read are taken as empty.
CREATE OR REPLACE FUNCTION weir.hidden_rows(view text, counted pg_snapshot) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET jit = off SET row_security = off AS $$
DECLARE
    known  weir.views := (SELECT v FROM weir.views v WHERE v.view = hidden_rows.view);
    behind regclass[];
    joined regclass[];
    other  regclass;
    hidden boolean;
    unlike boolean := false;
    moved  timestamptz;
    movers xid8[];
    again  text;
    shown  text := array_to_string(ARRAY(SELECT quote_ident(c) FROM unnest(known.columns) c WHERE c <> known.mark), ', ');
    copies CONSTANT text := 'the new table has rows with new marks that may be copies of counted ones, so all rows wait: set weir_xact to ''2'', unless it is ''1'', in %s, '
                            'and repeat weir usage attach; then set it to DEFAULT in any of them that aren''t billed';
BEGIN
    SELECT array_agg(id), array_agg(id) FILTER (WHERE id <> ALL (known.tables)), min(secured) INTO behind, joined, other FROM weir.tables_behind(view, known.mark);
    IF behind IS NULL THEN
        RETURN NULL; -- the view is gone, which stops the cursor anyway
    ELSIF other IS NOT NULL AND known.guarded THEN
        RETURN format('row security may hide rows of %s from the view, so all rows wait: give the view''s owner BYPASSRLS, or a policy FOR SELECT USING (true)', other);
    END IF;
    SELECT c.oid INTO other
      FROM unnest(known.names) name
      JOIN pg_namespace n ON n.nspname = (parse_ident(name))[1]::name
      JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = (parse_ident(name))[2]::name
     WHERE c.relkind IN ('r', 'p') AND c.oid <> ALL (behind)
       AND c.oid <> ALL (known.tables);
    IF FOUND THEN
        RETURN format('the table %s was replaced, and the view still reads the old one, so all rows wait: point the view at the new table', other);
    END IF;
    FOR other IN SELECT attrelid FROM pg_attribute a JOIN pg_class c ON c.oid = attrelid AND c.relkind = 'r'
                  WHERE attrelid = ANY (known.tables || behind) AND attname = known.mark AND (attrelid = ANY (behind)) <> (attrelid = ANY (known.tables))
                  ORDER BY attrelid = ANY (behind) LOOP -- weir.guard accepts only what comes after the tables that have left
        BEGIN
            IF other <> ALL (behind) THEN
                EXECUTE format('SELECT EXISTS (SELECT %1$I FROM ONLY %2$s WHERE %3$s EXCEPT (%4$s))', known.mark, other, weir.uncounted(known.mark, counted),
                               (SELECT string_agg(format('SELECT %I FROM ONLY %s WHERE %s', known.mark, t, weir.uncounted(known.mark, counted)), ' UNION ALL ') FROM unnest(behind) t))
                   INTO hidden;
                IF hidden THEN
                    RETURN format('%s has left the view with rows that aren''t counted, so all rows wait: copy its rows WHERE %s to the table that takes its place, with their %I',
                                  other, weir.uncounted(known.mark, counted), known.mark);
                ELSIF joined <> '{}' AND starts_with(view, 'source_') THEN
                    EXECUTE format('SELECT EXISTS (%3$s) AND EXISTS (SELECT FROM ONLY %1$s WHERE weir_xact <> ''1'' AND pg_visible_in_snapshot(weir_xact, $1) AND ROW(%2$s)::text IN (%3$s))', other, shown,
                                   (SELECT string_agg(format('SELECT ROW(%s)::text FROM ONLY %s WHERE %s', shown, t, weir.uncounted(known.mark, counted)), ' UNION ALL ') FROM unnest(joined) t))
                       INTO hidden USING counted;
                    IF hidden THEN
                        RETURN format(copies, format('those that have the same (%s) as a row of %s', shown, other));
                    END IF;
                END IF;
            ELSIF pg_partition_root(other) = ANY (known.tables) THEN
                EXECUTE format('SELECT EXISTS (SELECT FROM ONLY %s WHERE %2$I > ''1'' AND pg_visible_in_snapshot(%2$I, $1))', other, known.mark) INTO hidden USING counted;
                IF hidden THEN
                    RETURN format('the new partition %s came with rows that the cursor has passed, so all rows wait: if they aren''t billed, set their %I to DEFAULT; if they are, run SELECT weir.guard(%L)',
                                  other, known.mark, view);
                END IF;
            END IF;
        EXCEPTION WHEN insufficient_privilege THEN
            NULL;
        WHEN undefined_column THEN
            unlike := true;
        END;
    END LOOP;
    -- If the old table is gone or has other columns, any row from before the cursor's last move may be a copy.
    IF starts_with(view, 'source_') AND known.tables <> '{}'
       AND (unlike OR NOT behind && known.tables AND NOT EXISTS (SELECT FROM pg_class WHERE oid = ANY (known.tables))) THEN
        moved := (SELECT written_at FROM weir.cursors WHERE source = substr(view, 8));
        BEGIN
            EXECUTE format('SELECT EXISTS (SELECT FROM weir.%I WHERE %s AND at < $1)', view, weir.uncounted('xact', counted)) INTO hidden USING moved;
            IF hidden THEN
                RETURN format(copies, format('those whose time is before %s', moved));
            END IF;
        EXCEPTION WHEN insufficient_privilege THEN
            NULL;
        END;
    END IF;
    movers := ARRAY(SELECT DISTINCT mark FROM weir.tallies r WHERE r.view = hidden_rows.view AND rows <= 0 AND removed IS NOT NULL
                       AND EXISTS (SELECT FROM weir.tallies i WHERE i.view = r.view AND i.mark = r.mark AND i.rows > 0));
    IF movers <> '{}' THEN
        FOR other IN SELECT id FROM weir.tables_behind(view, known.mark) WHERE top AND has_table_privilege(id, 'SELECT') AND NOT row_security_active(id) LOOP
            again := '(weir_xact, ' || weir.digest(view, other, true) || format(') IN (SELECT mark, unnest(removed) FROM weir.tallies WHERE view = %L AND rows = 0)', view);
            CONTINUE WHEN again IS NULL;
            EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE weir_xact = ANY ($1) AND %s)', other, again) INTO hidden USING movers;
            IF hidden THEN
                RETURN format('counted rows were deleted and inserted again with new marks, so all rows wait: unless they are new usage (then write DEFAULT for ''2''), '
                              'run UPDATE %s SET weir_xact = ''2'' WHERE weir_xact BETWEEN %L AND %L AND %s', other,
                              (SELECT min(m) FROM unnest(movers) m), (SELECT max(m) FROM unnest(movers) m), again);
            END IF;
        END LOOP;
    END IF;
    IF EXISTS (SELECT FROM weir.escaped_rows e WHERE e.view = hidden_rows.view AND NOT certain AND what = 'renewed' AND pg_visible_in_snapshot(mark, counted)) THEN
        RETURN format('counted rows got a new weir_xact and would count twice, so all rows wait: leave that column out of upserts, and run SELECT weir.bill_escaped(%L, ''renewed'')', view);
    END IF;
    IF known.final IS NOT NULL AND EXISTS (SELECT unnest(behind) EXCEPT SELECT relation FROM weir.guards(view) WHERE job = 'final' AND enabled) THEN
        RETURN format('a table lacks the trigger that marks final rows, so all rows wait: run SELECT weir.guard(%L)', view);
    END IF;
    RETURN NULL;
END
$$;

-- Says which rows of a view's tables aren't billed or may not be (problem), and which writes weir doesn't see (unwatched).
-- Each is '', or ends with a colon and what to do. It doesn't wait for a pass to be certain of a deleted row.
CREATE OR REPLACE FUNCTION weir.view_problem(view text) RETURNS TABLE (problem text, unwatched text)
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off SET row_security = off AS $$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = view_problem.view);
    counted pg_snapshot := weir.counted(view);
    fix     text := format('run SELECT weir.guard(%L)', view);
    replica text := (SELECT format('logical replication writes %s, so no trigger sees its changes, and rows may bring the publisher''s marks: '
                                   'count them at the publisher, or see docs/tables.md', srrelid::regclass)
                       FROM pg_subscription_rel WHERE srrelid = ANY (known.tables) OR srrelid IN (SELECT pg_partition_root(unnest(known.tables))) LIMIT 1);
    bare    record; -- a table without triggers
    stuck   text;
    timeout text := current_setting('lock_timeout');
BEGIN
    SELECT b.name, b.top, b.secured, pg_stat_get_tuples_updated(b.id) + pg_stat_get_tuples_deleted(b.id) > 0 AS written
      INTO bare
      FROM weir.tables_behind(view, known.mark) b
      LEFT JOIN (SELECT relation, count(*) AS n FROM weir.guards(view) WHERE job IN ('copied', 'deleted') AND enabled GROUP BY 1) g ON g.relation = b.id
     WHERE g.n IS DISTINCT FROM 2
     ORDER BY b.top DESC, written DESC, b.name
     LIMIT 1;
    BEGIN -- a health check doesn't wait for the application's migration
        PERFORM set_config('lock_timeout', '100ms', true);
        EXECUTE (SELECT coalesce(string_agg(format('(SELECT %L FROM %s WHERE %I = ''1'' AND (%s) LIMIT 1)', name, id, known.mark, coalesce(weir.final_of(view), 'true')), ' UNION ALL '), 'SELECT NULL')
                   FROM weir.tables_behind(view, known.mark) WHERE top AND known.guarded) INTO stuck;
        PERFORM set_config('lock_timeout', timeout, true);
    EXCEPTION WHEN insufficient_privilege OR lock_not_available THEN
        NULL;
    END;
    problem := coalesce(
        weir.hidden_rows(view, counted),
        (SELECT 'writes to its table aren''t billed (' || string_agg(format('%s %s', n, what), ', ' ORDER BY what)
                || '): see weir.escaped_rows, and bill or dismiss them as docs/tables.md shows'
           FROM (SELECT what, sum(CASE what WHEN 'lost' THEN (data ->> 'rows')::bigint ELSE 1 END) AS n
                   FROM weir.escaped_rows e
                  WHERE e.view = view_problem.view
                    AND (certain OR CASE what WHEN 'deleted' THEN NOT pg_visible_in_snapshot(mark, counted) AND (noted_by = mark OR noted_at < now() - interval '5 seconds')
                                              ELSE pg_visible_in_snapshot(mark, counted) END)
                  GROUP BY what) e),
        stuck || CASE WHEN known.final IS NOT NULL THEN ' has rows that became final without weir''s trigger, and aren''t billed: ' || fix
                      ELSE format(' has rows whose %I is 1, but no condition makes them final: set it to DEFAULT to bill them, or else to ''0''', known.mark) END,
        CASE WHEN NOT known.guarded THEN ''
             WHEN replica IS NOT NULL THEN replica
             WHEN known.guarded AND bare.top THEN format('%s lacks weir''s triggers, so rows can escape unnoticed: %s', bare.name, fix)
             WHEN known.guarded AND bare.written THEN format('the partition %s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s', bare.name, fix)
             WHEN known.guarded IS NULL AND (SELECT sum(pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)) FROM unnest(known.tables) t) NOT IN (0, known.writes)
             THEN format('%s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s, or weir.unguard to accept that', bare.name, fix)
             ELSE '' END);
    unwatched := CASE
        WHEN bare.top AND bare.secured IS NOT NULL THEN format('rows of %s that row security hides from the view go unbilled and unnoticed: give the view''s owner BYPASSRLS, and %s', bare.secured, fix)
        WHEN bare.top THEN coalesce(replica, format('without weir''s triggers, rows of %s that are copied, changed or deleted early go unbilled and unnoticed: %s', bare.name, fix))
        WHEN NOT bare.top THEN format('%s is newer than weir''s triggers, so weir doesn''t check statements that name this partition: %s', bare.name, fix)
        ELSE coalesce((SELECT format('weir doesn''t check statements that name %s, the parent of its table: point the view at the parent, and %s', inhparent::regclass, fix)
                         FROM pg_inherits WHERE inhrelid = ANY (known.tables) AND inhparent <> ALL (known.tables) LIMIT 1), '') END;
    RETURN NEXT;
END
$$;

-- Follows each cursor of a view, and keeps its row in weir.views. It refuses a move that would pass hidden rows, notes
-- the rows that are lost, and decides which of the noted writes the pass has missed: it has seen the same writes.
CREATE OR REPLACE FUNCTION weir.check_pass() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    name    text;
    problem text;
    known   weir.views;
    behind  regclass[];
    present text; -- SQL for the rows that have the tallies' marks; NULL if weir may not read them all
    lost    bigint;
BEGIN
    IF TG_RELID = 'weir.staged_rows'::regclass THEN -- a subscription reads a staged row once more, for its item
        UPDATE weir.escaped_rows e SET certain = true
         WHERE NOT certain AND what = 'deleted' AND (e.view, e.mark) IN (SELECT 'subscription_' || subscription, xact FROM gone);
        RETURN NULL;
    ELSIF TG_RELID = 'weir.escaped_rows'::regclass THEN
        RAISE EXCEPTION 'a renewed row would count twice if it were dismissed: run SELECT weir.bill_escaped(%, ''renewed'')', quote_literal(OLD.view)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF TG_RELID = 'weir.cursors'::regclass THEN
        name := 'source_' || coalesce(NEW.source, OLD.source);
    ELSIF TG_RELID = 'weir.subscriptions'::regclass THEN
        name := 'subscription_' || coalesce(NEW.name, OLD.name);
    ELSE
        RAISE EXCEPTION 'weir.check_pass() belongs to weir''s cursors alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF TG_OP <> 'UPDATE' THEN
        DELETE FROM weir.tallies WHERE view = name;
        DELETE FROM weir.escaped_rows WHERE view = name;
        DELETE FROM weir.views WHERE view = name;
        INSERT INTO weir.views (view, mark)
        SELECT name, CASE TG_TABLE_NAME WHEN 'cursors' THEN 'weir_xact' ELSE 'weir_' || substr(name, 14) END
         WHERE TG_OP = 'INSERT' AND name <> 'source_usage';
        PERFORM weir.note_tables(name);
        RETURN NULL;
    END IF;
    problem := weir.hidden_rows(name, OLD.snapshot);
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    known := (SELECT v FROM weir.views v WHERE v.view = name);
    SELECT array_agg(id), CASE WHEN bool_and(has_table_privilege(id, 'SELECT') AND NOT row_security_active(id)) FILTER (WHERE top) THEN
           string_agg(format('UNION ALL SELECT %1$I, -1 FROM %2$s %3$s WHERE %1$I > ''0'' AND %1$I = ANY (ARRAY(SELECT mark FROM taken WHERE rows > 0))',
                             known.mark, CASE WHEN pg_partition_root(id) IS NULL THEN 'ONLY' END, id), ' ') FILTER (WHERE top) END
      INTO behind, present FROM weir.tables_behind(known.view, known.mark);
    -- A tally for fewer rows may commit after the pass that has taken its mark.
    EXECUTE format('WITH taken AS (DELETE FROM weir.tallies WHERE view = $1 AND (%s AND mark < pg_snapshot_xmax($2) OR rows <= 0) AND pg_visible_in_snapshot(mark, $2) RETURNING mark, rows)
                    SELECT coalesce(sum(rows), 0) FROM (SELECT sum(rows) AS rows FROM (TABLE taken %s) w GROUP BY mark) m WHERE rows > 0',
                   weir.uncounted('mark', OLD.snapshot), coalesce(present, 'LIMIT 0')) INTO lost USING name, NEW.snapshot;
    IF TG_TABLE_NAME = 'subscriptions' AND NOT behind @> known.tables AND has_table_privilege(format('weir.%I', name), 'SELECT') THEN -- staged rows are read once more
        EXECUTE format('SELECT $2 + count(*) FROM (SELECT key COLLATE "C", xact FROM weir.staged_rows WHERE subscription = $1 EXCEPT
                        SELECT key::text COLLATE "C", xact FROM weir.%I WHERE xact > ''0'' AND xact IN (SELECT xact FROM weir.staged_rows)) s', name) INTO lost USING substr(name, 14), lost;
    END IF;
    INSERT INTO weir.escaped_rows (view, what, relation, mark, data, certain)
    SELECT name, 'lost', behind[1], pg_snapshot_xmin(OLD.snapshot), jsonb_build_object('rows', lost), true WHERE lost > 0;
    PERFORM weir.note_tables(name);
    WITH judged AS (
        SELECT e.id, (what = 'deleted') = CASE
               WHEN TG_TABLE_NAME = 'cursors' THEN NOT pg_visible_in_snapshot(mark, OLD.snapshot)
               WHEN what = 'copied' THEN NOT pg_visible_in_snapshot(mark, OLD.snapshot) AND pg_visible_in_snapshot(noted_by, NEW.snapshot)
               ELSE NOT pg_visible_in_snapshot(mark, OLD.snapshot)
                    OR EXISTS (SELECT FROM weir.staged_rows s WHERE s.xact = e.mark AND s.subscription = substr(e.view, 14)) END AS missed
          FROM weir.escaped_rows e
         WHERE e.view = name AND NOT certain AND pg_visible_in_snapshot(mark, NEW.snapshot)
    ), seen AS (
        DELETE FROM weir.escaped_rows e USING judged j WHERE e.view = name AND e.id = j.id AND NOT j.missed
    )
    UPDATE weir.escaped_rows e SET certain = true FROM judged j WHERE e.view = name AND e.id = j.id AND j.missed;
    RETURN NULL;
END
$$;

-- The trigger on an application's table that fills weir.tallies and weir.escaped_rows. Its arguments are the view and
-- the mark's column. It runs once for a statement, changes no row and refuses none. It reads no table that another
-- application transaction writes, so it causes no serialization failure. It depends on no column, so migrations can
-- rename, alter and drop them.
CREATE OR REPLACE FUNCTION weir.note_escape() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off SET row_security = off SET extra_float_digits = 1
SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_variable
DECLARE
    own     xid8 := pg_current_xact_id_if_assigned();
    counted pg_snapshot;
    oldest  xid8;    -- no row with a lower mark waits for weir
    reused  boolean; -- the server's transaction ids went backwards
    shown   text;    -- SQL for a hash of the columns that the view reads
    former  text := 'old_rows t'; -- SQL for the rows as they were before the statement
    escaped text;    -- a query of the rows to note
    added   bigint;
    passed  bigint;
    hashes  bigint[];
    suspect boolean;
    moving  text := current_setting('weir.moving', true); -- on, or billing within weir.bill_escaped
    callers text;
    renewed text := 'false'; -- SQL for whether a row has got a new mark by accident
    -- The queries have the parameters $1 own, $2 reused, $3 oldest, $4 counted, $5 the view and $6 the table.
    staged  CONSTANT text := 'EXISTS (SELECT FROM weir.staged_rows s WHERE s.xact = mark AND ''subscription_'' || s.subscription = $5)';
BEGIN
    IF TG_NARGS <> 2 THEN
        RAISE EXCEPTION 'weir.note_escape() belongs to the triggers of weir.guard alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF own IS NULL AND TG_OP <> 'TRUNCATE' OR moving = 'billing' AND TG_OP = 'INSERT' THEN
        RETURN NULL;
    ELSIF TG_ARGV[1] = 'weir_xact' THEN
        SELECT snapshot INTO counted FROM weir.cursors WHERE source = substr(TG_ARGV[0], 8);
    ELSE
        SELECT snapshot INTO counted FROM weir.subscriptions WHERE name = substr(TG_ARGV[0], 14);
        IF TG_OP IN ('DELETE', 'TRUNCATE') THEN
            SELECT xact INTO oldest FROM weir.staged_rows ORDER BY xact LIMIT 1;
        END IF;
    END IF;
    IF counted IS NULL OR NOT EXISTS (SELECT FROM weir.views v WHERE v.view = TG_ARGV[0] AND (TG_RELID = ANY (v.tables) OR pg_partition_root(TG_RELID) = ANY (v.tables))) THEN
        RETURN NULL; -- no longer a table of the view
    END IF;
    reused := pg_visible_in_snapshot(own, counted);
    oldest := least(oldest, pg_snapshot_xmin(counted));

    -- An ordinary statement ends after one test and its tally. Postgres keeps the plan of a test that isn't in EXECUTE.
    IF TG_OP = 'INSERT' AND TG_ARGV[1] = 'weir_xact' THEN
        SELECT count(*) FILTER (WHERE t.weir_xact = own), bool_or(t.weir_xact NOT IN (own, '1')) INTO added, suspect FROM new_rows t;
    ELSIF TG_OP = 'INSERT' THEN
        EXECUTE format('SELECT count(*) FILTER (WHERE %1$I = $1), bool_or(%1$I NOT IN ($1, ''1'')) FROM new_rows', TG_ARGV[1]) INTO added, suspect USING own;
    ELSIF TG_OP = 'UPDATE' THEN
        shown := weir.digest(TG_ARGV[0], TG_RELID, false);
        EXECUTE format('SELECT (SELECT sum(hashtextextended(%1$I::text, %2$s)) FROM old_rows) <> (SELECT sum(hashtextextended(%1$I::text, %2$s)) FROM new_rows)', TG_ARGV[1], shown) INTO suspect;
    ELSIF TG_OP = 'TRUNCATE' THEN -- it also fires the triggers of the partitions that have one
        suspect := true;
        former := format('%s t WHERE %I > ''0'' AND (tableoid = $6 OR tableoid NOT IN (SELECT relation FROM weir.guards($5) WHERE job = ''emptied''))', TG_RELID::regclass, TG_ARGV[1]);
    ELSIF TG_ARGV[1] = 'weir_xact' THEN
        SELECT bool_or(t.weir_xact >= oldest), count(*) FILTER (WHERE pg_visible_in_snapshot(t.weir_xact, counted)) INTO suspect, passed FROM old_rows t;
        shown := CASE WHEN passed > 0 AND moving IS DISTINCT FROM 'on' AND NOT reused THEN weir.digest(TG_ARGV[0], TG_RELID, true) END;
        IF shown IS NOT NULL THEN -- an array holds a limited number of hashes
            FOR hashes IN EXECUTE format('SELECT array_agg(%1$s) FROM old_rows WHERE weir_xact <> ''1'' AND pg_visible_in_snapshot(weir_xact, $1) ' || CASE WHEN passed > 1000000 THEN 'GROUP BY %1$s %% $2' ELSE '' END,
                                         shown) USING counted, passed / 1000000 LOOP
                INSERT INTO weir.tallies (view, mark, rows, removed) VALUES (TG_ARGV[0], own, 0, hashes);
            END LOOP;
        END IF;
    ELSE
        EXECUTE format('SELECT true FROM old_rows WHERE %I >= $1', TG_ARGV[1]) INTO suspect USING oldest;
    END IF;
    IF added > 0 AND NOT reused THEN
        INSERT INTO weir.tallies (view, mark, rows) VALUES (TG_ARGV[0], own, added);
    ELSIF suspect AND TG_OP <> 'INSERT' THEN
        EXECUTE format('INSERT INTO weir.tallies (view, mark, rows) SELECT $5, mark, sum(n) FROM (SELECT %I, -1 FROM %s %s) w (mark, n)
                         WHERE mark >= $3 AND NOT pg_visible_in_snapshot(mark, $4) GROUP BY mark HAVING sum(n) < 0 OR sum(n) > 0 AND mark = $1', TG_ARGV[1], former,
                       CASE TG_OP WHEN 'UPDATE' THEN format('UNION ALL SELECT %1$I, 1 FROM new_rows', TG_ARGV[1]) END)
          USING own, reused, oldest, counted, TG_ARGV[0], TG_RELID;
    END IF;
    IF (CASE moving WHEN 'billing' THEN false WHEN 'on' THEN added > 0 AND TG_ARGV[1] = 'weir_xact' ELSE suspect OR reused END) IS NOT TRUE THEN
        RETURN NULL;
    END IF;

    -- A new mark is meant only if the statement spells it out. Its value is the same as that of an upsert's excluded row.
    GET DIAGNOSTICS callers = PG_CONTEXT;
    IF TG_OP = 'UPDATE' AND TG_ARGV[1] = 'weir_xact' AND concat_ws(' ', current_query(), callers) !~* 'weir_xact"?\s*=\s*\(?(default\M|(pg_catalog\.)?pg_current_xact_id)' THEN
        renewed := format('(mark <> earlier AND earlier NOT IN (''1'', $1) AND earlier >= %L AND NOT pg_visible_in_snapshot(mark, $4))',
                          (SELECT CASE WHEN v.final IS NULL THEN '0' ELSE '1' END FROM weir.views v WHERE v.view = TG_ARGV[0]));
    END IF;
    escaped := CASE
        WHEN moving = 'on' THEN 'SELECT ''renewed'', ''2''::xid8, weir.row_json(t.*), NULL::jsonb FROM new_rows t WHERE t.weir_xact = $1'
        WHEN TG_OP = 'INSERT' THEN format('SELECT ''copied'', t.%1$I, weir.row_json(t.*), NULL::jsonb FROM new_rows t WHERE t.%1$I <> ''1'' AND (t.%1$I <> $1 OR $2)', TG_ARGV[1])
        -- Postgres lists the two versions of the rows in the same order, also of those that move to another partition.
        WHEN TG_OP = 'UPDATE' THEN format('SELECT CASE WHEN %4$s THEN ''renewed'' WHEN mark = $1 THEN ''copied'' ELSE ''changed'' END,
                                          CASE WHEN %4$s THEN earlier ELSE mark END, weir.row_json(n.r), weir.row_json(o.r)
                                     FROM (SELECT row_number() OVER (), %1$I, %2$s, coalesce(t.*) FROM old_rows t) o (i, earlier, shown, r)
                                     JOIN (SELECT row_number() OVER (), %1$I, %2$s, coalesce(t.*) FROM new_rows t) n (i, mark, shown, r) USING (i)
                                    WHERE %4$s OR CASE mark WHEN $1 THEN $2 AND earlier <> $1
                                                  ELSE (mark > ''2'' OR mark = ''2'' AND earlier = ''2'') AND (mark, n.shown) <> (earlier, o.shown) AND NOT %3$s END', TG_ARGV[1], shown, staged, renewed)
        ELSE format('SELECT ''deleted'', mark, weir.row_json(r), NULL::jsonb FROM (SELECT %I, coalesce(t.*) FROM %s) o (mark, r)
                      WHERE mark >= $3 AND (NOT pg_visible_in_snapshot(mark, $4) OR %s)', TG_ARGV[1], former, staged) END;
    EXECUTE format('INSERT INTO weir.escaped_rows (view, relation, what, mark, data, was) SELECT $5, $6, e.* FROM (%s) e', escaped)
      USING own, reused, oldest, counted, TG_ARGV[0], TG_RELID;
    RETURN NULL;
EXCEPTION WHEN undefined_column OR insufficient_privilege THEN -- the mark is gone, or weir may not read a truncated table
    IF TG_NARGS <> 2 THEN
        RAISE;
    END IF;
    RAISE WARNING 'weir.%: rows of this statement may go unbilled: %', TG_ARGV[0], SQLERRM;
    RETURN NULL;
END
$$;

-- Returns a row as JSON. to_jsonb would run a cast that a type's owner has written, with this schema's privileges: in a
-- database that has such a cast, the row becomes one string.
CREATE OR REPLACE FUNCTION weir.row_json(r anyelement) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF EXISTS (SELECT FROM pg_cast c JOIN pg_proc p ON p.oid = c.castfunc JOIN pg_language l ON l.oid = p.prolang
                WHERE c.oid >= 16384 AND c.casttarget IN ('json'::regtype, 'jsonb'::regtype) AND l.lanname NOT IN ('c', 'internal')) THEN
        RETURN to_jsonb(format('%s', r));
    END IF;
    RETURN to_jsonb(r);
EXCEPTION WHEN data_exception THEN -- json takes text that jsonb doesn't
    RETURN to_jsonb(format('%s', r));
END
$$;

-- The trigger that gives a row the mark 1 until it is final, and then the id of the transaction that has made it so.
-- No transaction has the id 1. Its arguments are the view and the mark's column.
CREATE OR REPLACE FUNCTION weir.mark_final() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    marked xid8;
BEGIN
    EXECUTE format('SELECT coalesce(($1).%1$I, ($2).%1$I)', TG_ARGV[1]) INTO marked USING OLD, NEW;
    marked := CASE WHEN marked <= '1' THEN pg_current_xact_id() WHEN TG_OP = 'INSERT' THEN '1' ELSE marked END;
    RETURN jsonb_populate_record(NEW, jsonb_build_object(TG_ARGV[1], marked::text));
END
$$;

-- Drops the triggers that weir.guard has created for a view.
CREATE OR REPLACE FUNCTION weir.unguard(view text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    EXECUTE (SELECT coalesce(string_agg(format('DROP TRIGGER %I ON %s', name, relation), ';'), '') FROM weir.guards(view) WHERE NOT cloned);
    UPDATE weir.views v SET guarded = false, final = NULL WHERE v.view = unguard.view;
END
$$;

-- Creates weir's triggers on the tables behind a view, and accepts these tables as the right ones. final is a condition
-- on their columns: a row counts when it first holds. NULL keeps the condition, and '' removes it.
CREATE OR REPLACE FUNCTION weir.guard(view text, final text DEFAULT NULL) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET client_min_messages = warning AS $$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = guard.view);
    problem text := weir.hidden_rows(view, weir.counted(view));
    t       record;
    holds   text;
    called  name;
    part    text[];
BEGIN
    IF NOT EXISTS (SELECT FROM weir.tables_behind(view, known.mark)) THEN
        RAISE EXCEPTION 'weir.guard: weir.% is not the view of an attached table or a subscription', view
            USING ERRCODE = 'undefined_table', HINT = 'Write source_NAME or subscription_NAME. The view must read the table''s column of type xid8.';
    ELSIF strpos(problem, 'weir.guard(') = 0 THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    final := nullif(coalesce(final, weir.final_of(view)), '');
    PERFORM weir.unguard(view);
    FOR t IN SELECT * FROM weir.tables_behind(view, known.mark) LOOP
        IF t.top AND final IS NOT NULL THEN
            -- An index takes only a condition that depends on nothing but the row. A view writes it with the row's name.
            EXECUTE format('CREATE TEMP TABLE weir_row (LIKE %s); CREATE INDEX ON pg_temp.weir_row (%I) WHERE (%3$s);
                            CREATE TEMP VIEW weir_final AS SELECT FROM pg_temp.weir_row, (SELECT) other WHERE (%3$s) IS TRUE', t.id, known.mark, final);
            holds := substring(pg_get_viewdef('pg_temp.weir_final'::text::regclass) FROM '\sWHERE (.*);$');
            DROP TABLE pg_temp.weir_row CASCADE;
        END IF;
        FOREACH part SLICE 1 IN ARRAY ARRAY[
            ['copied', 'AFTER INSERT', 'REFERENCING NEW TABLE new_rows', 'note_escape'],
            ['changed', 'AFTER UPDATE', 'REFERENCING OLD TABLE old_rows NEW TABLE new_rows', 'note_escape'],
            ['deleted', 'AFTER DELETE', 'REFERENCING OLD TABLE old_rows', 'note_escape'],
            ['emptied', 'BEFORE TRUNCATE', '', 'note_escape'],
            ['begun', 'BEFORE INSERT', format('FOR EACH ROW WHEN (NEW.%I = CASE WHEN %s THEN ''1'' ELSE pg_current_xact_id() END)', known.mark, replace(holds, 'weir_row.', 'NEW.')), 'mark_final'],
            ['final', 'BEFORE UPDATE', format('FOR EACH ROW WHEN (%2$s AND (OLD.%1$I = ''1'' OR OLD.%1$I = ''0'' AND NOT %3$s) OR OLD.%1$I > ''1'' AND NEW.%1$I = ''1'')',
                                              known.mark, replace(holds, 'weir_row.', 'NEW.'), replace(holds, 'weir_row.', 'OLD.')), 'mark_final']] LOOP
            CONTINUE WHEN part[4] = 'mark_final' AND (final IS NULL OR NOT t.top);
            -- The names differ between tables, so that one can become a partition of another.
            called := format('weir_%s_%s', part[1], left(md5(view || t.id::oid), 8));
            EXECUTE format('CREATE TRIGGER %I %s ON %s %s EXECUTE FUNCTION weir.%I(%L, %L)', called, part[2], t.id, part[3], part[4], view, known.mark);
            IF part[4] = 'note_escape' THEN -- also with session_replication_role = replica
                EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER %I', t.id, called);
            END IF;
        END LOOP;
        -- Postgres clones row triggers to a new partition, if its creator may execute their function.
        EXECUTE (SELECT coalesce(min(format('GRANT EXECUTE ON FUNCTION weir.mark_final TO %s', relowner::regrole)), '')
                   FROM pg_class WHERE oid = t.id AND relkind = 'p' AND final IS NOT NULL AND NOT has_function_privilege(relowner, 'weir.mark_final()', 'EXECUTE'));
        IF t.top AND final IS NOT NULL THEN -- rows that were written without the trigger: some can still wait, and some are final
            EXECUTE format('ALTER TABLE %1$s DISABLE TRIGGER %5$I; UPDATE %1$s SET %2$I = ''1'' WHERE %3$s AND (%4$s) IS NOT TRUE;
                            UPDATE %1$s SET %2$I = pg_current_xact_id() WHERE %2$I = ''1'' AND (%4$s); ALTER TABLE %1$s ENABLE TRIGGER %5$I',
                           t.id, known.mark, weir.uncounted(known.mark, weir.counted(view)), final, 'weir_final_' || left(md5(view || t.id::oid), 8));
        END IF;
    END LOOP;
    UPDATE weir.views v SET guarded = true, final = guard.final, names = '{}' WHERE v.view = guard.view;
    PERFORM weir.note_tables(view);
    UPDATE weir.views v SET tables = ARRAY(SELECT unnest(v.tables) UNION SELECT unnest(known.tables)) -- the next pass must know which have left
     WHERE v.view = guard.view AND EXISTS (SELECT FROM weir.staged_rows s WHERE 'subscription_' || s.subscription = v.view);
    problem := weir.hidden_rows(view, weir.counted(view)); -- row security stops only a table with triggers
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$$;

-- Has the escaped rows of one kind counted, and returns their number. A deleted row is inserted again. Any other row gets
-- a new mark, and so counts with its whole present value. A renewed row gets its earlier mark back, and so counts once.
-- For the other views of its table, a row that is inserted again has the mark 2 until their own call, or keeps 0 or 1.
CREATE OR REPLACE FUNCTION weir.bill_escaped(view text, what text) RETURNS bigint
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    known  weir.views := (SELECT v FROM weir.views v WHERE v.view = bill_escaped.view);
    tops   regclass[] := ARRAY(SELECT id FROM weir.tables_behind(view, known.mark) WHERE top);
    e      weir.escaped_rows;
    target regclass;
    kept   text;
    keys   text;
    fields text;
    same   text;
    others text[];
    lost   text;
    place  record;
    latest jsonb;
    unsure boolean;
    billed bigint := 0;
    barred bigint := 0;
    reason text;
    gone   bigint := 0;
    moving text := coalesce(current_setting('weir.moving', true), '');
    marks  name[] := ARRAY(SELECT mark FROM weir.views);
    reads  name[] := ARRAY(SELECT unnest(columns) FROM weir.tables_behind(view, known.mark) WHERE top EXCEPT SELECT known.mark);
BEGIN
    IF tops = '{}' OR (what IN ('copied', 'changed', 'deleted', 'renewed')) IS NOT TRUE THEN
        RAISE EXCEPTION 'weir.bill_escaped: name the view, as source_NAME or subscription_NAME, and copied, changed, deleted or renewed' USING ERRCODE = 'invalid_parameter_value';
    ELSIF pg_visible_in_snapshot(pg_current_xact_id(), weir.counted(view)) THEN
        RAISE EXCEPTION 'weir.bill_escaped: the server''s transaction ids went backwards: try again when they have passed %', pg_snapshot_xmax(weir.counted(view))
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF what = 'deleted' AND EXISTS (SELECT FROM weir.escaped_rows r WHERE r.view = bill_escaped.view AND r.what = 'renewed' AND pg_visible_in_snapshot(r.mark, weir.counted(r.view))) THEN
        RAISE EXCEPTION 'weir.bill_escaped: a deleted row may be a renewed one, which is billed: run SELECT weir.bill_escaped(%, ''renewed'') first', quote_literal(view)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    -- A pass that has begun may still see a deleted row. This waits for that pass, or makes it fail.
    UPDATE weir.cursors SET cut = cut + 1, written_at = CASE WHEN copied THEN written_at ELSE now() END WHERE 'source_' || source = view;
    PERFORM set_config('weir.moving', 'billing', true);
    SET CONSTRAINTS ALL IMMEDIATE; -- a deferred one would refuse the commit, and so all rows
    FOR e IN SELECT * FROM weir.escaped_rows r
              WHERE r.view = bill_escaped.view AND r.what = bill_escaped.what
                AND (r.certain OR r.what = 'renewed' OR (r.what = 'deleted') <> pg_visible_in_snapshot(r.mark, weir.counted(r.view)))
              ORDER BY CASE r.what WHEN 'renewed' THEN -r.id ELSE r.id END
                FOR UPDATE LOOP
        target := CASE WHEN cardinality(tops) = 1 THEN tops[1] ELSE coalesce(pg_partition_root(e.relation), e.relation) END;
        kept := format(CASE jsonb_typeof(e.data) WHEN 'string' THEN '(SELECT (($1 #>> ''{}'')::%s).*)' ELSE 'jsonb_populate_record(NULL::%s, $1)' END, target);
        SELECT string_agg(format('t.%1$I = k.%1$I', attname), ' AND ') FILTER (WHERE attnum = ANY (p.key)),
               string_agg(quote_ident(attname), ', ') FILTER (WHERE attgenerated = '' AND saved AND NOT marking),
               string_agg(format('t.%1$I::text IS NOT DISTINCT FROM k.%1$I::text', attname), ' AND ') FILTER (WHERE saved AND NOT marking),
               array_agg(quote_ident(attname)) FILTER (WHERE marking AND attname <> known.mark),
               string_agg(quote_ident(attname), ', ') FILTER (WHERE NOT saved AND NOT marking AND attgenerated = '' AND (attname = ANY (reads) OR attnum = ANY (p.key)
                   OR EXISTS (SELECT FROM jsonb_each(CASE WHEN NOT saved THEN e.data END) j
                               WHERE j.key::name NOT IN (SELECT a.attname FROM pg_attribute a WHERE a.attrelid = target))))
          INTO keys, fields, same, others, lost
          FROM pg_attribute
          LEFT JOIN (SELECT indkey::int2[] AS key FROM pg_index -- the primary key, or else a unique key that the row has values for
                      WHERE indrelid = target AND (indisprimary OR indisunique AND indpred IS NULL AND indexprs IS NULL AND NOT EXISTS (
                            SELECT FROM pg_attribute a WHERE a.attrelid = target AND a.attnum = ANY (indkey) AND e.data ->> a.attname IS NULL))
                      ORDER BY indisprimary DESC, indexrelid LIMIT 1) p ON true
         CROSS JOIN LATERAL (SELECT e.data ? attname OR jsonb_typeof(e.data) = 'string', attname = ANY (marks)) c (saved, marking)
         WHERE attrelid = target AND attnum > 0 AND NOT attisdropped;
        IF lost IS NOT NULL THEN
            RAISE EXCEPTION 'weir.bill_escaped: the saved row % has no value for % of %, so nothing is billed', e.id, lost, target USING ERRCODE = 'undefined_column',
                HINT = 'If a column was renamed, run UPDATE weir.escaped_rows SET data = data - ''OLD'' || jsonb_build_object(''NEW'', data -> ''OLD'') WHERE data ? ''OLD'', and try again.';
        END IF;
        EXECUTE format('SELECT t.tableoid AS part, t.ctid AS id, t.%3$I AS mark FROM %1$s t, %2$s k WHERE %4$s LIMIT 1', target, kept, known.mark,
                       format(CASE WHEN what = 'renewed' THEN 't.%1$I = k.%1$I AND %2$s'
                                   WHEN what <> 'deleted' THEN 't.%1$I = $2 AND %2$s'
                                   WHEN keys IS NOT NULL THEN 't.%1$I IN ($2, ''2'') AND %2$s AND %3$s'
                                   ELSE 'false' END, known.mark, coalesce(keys, same), same))
           INTO place USING e.data, e.mark;
        IF what = 'renewed' THEN
            IF place.id IS NULL AND keys IS NULL THEN
                EXECUTE format('SELECT true FROM %s t, %s k WHERE t.weir_xact = k.weir_xact LIMIT 1', target, kept) INTO unsure USING e.data;
                IF unsure THEN
                    RAISE EXCEPTION 'weir.bill_escaped: % has no key, and a renewed row has changed since, so it can''t be found', target USING ERRCODE = 'no_data_found',
                        HINT = 'weir.escaped_rows has the new marks in data. In the rows that have them, set weir_xact to ''2'' if they are billed, or else to DEFAULT. Then try again.';
                END IF;
            END IF;
            EXECUTE format('UPDATE %s t SET weir_xact = $3 WHERE t.tableoid = $1 AND t.ctid = $2 RETURNING weir.row_json(t.*)', target)
               INTO latest USING place.part, place.id, e.mark;
            IF place.id IS NULL THEN -- it was deleted since, so its note gets the mark back
                EXECUTE format('UPDATE weir.escaped_rows SET mark = $3 WHERE view = $2 AND id = (
                                SELECT d.id FROM weir.escaped_rows d, LATERAL %s t, %s k WHERE d.view = $2 AND d.what = ''deleted'' AND d.mark = k.weir_xact AND %s ORDER BY %s DESC LIMIT 1)
                                RETURNING data', replace(kept, '$1', 'd.data'), kept, coalesce(keys, 'true'), same) INTO latest USING e.data, e.view, e.mark;
                DELETE FROM weir.escaped_rows r WHERE r.view = e.view AND r.what = 'deleted' AND r.mark = e.mark AND r.data = latest AND pg_visible_in_snapshot(r.mark, weir.counted(r.view));
            END IF;
            -- What remains is a change, if the row differs from the one that was counted. Only so can the note be deleted.
            UPDATE weir.escaped_rows r SET what = 'changed', certain = true, data = coalesce(latest, r.data) WHERE r.view = e.view AND r.id = e.id;
            billed := billed + (latest IS NOT NULL)::int;
            CONTINUE WHEN e.mark > '0' AND e.was IS NOT NULL AND pg_visible_in_snapshot(e.mark, weir.counted(view))
                      AND (latest IS NULL OR jsonb_typeof(latest) = 'string' OR EXISTS (SELECT FROM unnest(reads) c WHERE latest -> c::text IS DISTINCT FROM e.was -> c::text));
        ELSIF place.id IS NOT NULL AND (what <> 'deleted' OR place.mark = '2') THEN
            EXECUTE format('UPDATE %s SET %I = pg_current_xact_id() WHERE tableoid = $1 AND ctid = $2', target, known.mark) USING place.part, place.id;
            billed := billed + 1;
        ELSIF place.id IS NULL AND what <> 'changed' THEN
            BEGIN
                EXECUTE format('INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE SELECT %s FROM %s k', target, array_to_string(fields || others, ', '),
                               array_to_string(fields || ARRAY(SELECT format('least(coalesce(%s, ''0''), ''2'')', unnest(others))), ', '), kept) USING e.data;
                billed := billed + 1;
            EXCEPTION WHEN integrity_constraint_violation THEN
                barred := barred + 1;
                reason := SQLERRM;
                CONTINUE;
            END;
        ELSIF place.id IS NULL THEN
            EXECUTE format('SELECT true FROM %s t, %s k WHERE %s LIMIT 1', target, kept, coalesce(keys, same)) INTO unsure USING e.data;
            IF unsure IS NULL AND NOT EXISTS (SELECT FROM weir.escaped_rows r WHERE r.view = e.view AND r.id > e.id AND r.mark = e.mark AND r.was = e.data) THEN
                gone := gone + 1;
                CONTINUE;
            END IF;
        END IF; -- else a deleted row that is back already, or an earlier version of a changed one
        DELETE FROM weir.escaped_rows r WHERE r.view = e.view AND r.id = e.id;
    END LOOP;
    PERFORM set_config('weir.moving', moving, true);
    IF barred > 0 THEN
        RAISE WARNING 'weir.bill_escaped: rows that a constraint refuses stay in weir.escaped_rows, % in all: %', barred, reason
            USING HINT = format('Correct them in its column data, and call weir.bill_escaped again. Or %s, and delete them from weir.escaped_rows.',
                                CASE WHEN starts_with(view, 'source_') THEN 'record their usage in weir.usage' ELSE 'enqueue their items yourself' END);
    END IF;
    IF gone > 0 THEN
        RAISE WARNING 'weir.bill_escaped: changed rows that were deleted since stay in weir.escaped_rows, % in all', gone
            USING HINT = 'Insert rows with the usage that isn''t billed. Then delete these from weir.escaped_rows.';
    END IF;
    RETURN billed;
END
$$;

-- Drops a view, and the triggers that depend on columns of its tables, so that the columns' types can change. Call
-- weir.restore_view in the same transaction.
CREATE OR REPLACE FUNCTION weir.drop_view(view text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    UPDATE weir.views v
       SET saved = concat(format('CREATE VIEW %1$s %2$s AS %3$s ALTER VIEW %1$s OWNER TO %4$s;', c.oid::regclass,
                                 'WITH (' || array_to_string(c.reloptions, ', ') || ')', pg_get_viewdef(c.oid), c.relowner::regrole),
                          (SELECT string_agg(format('GRANT SELECT ON %s TO %s;', c.oid::regclass, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END), '')
                             FROM aclexplode(c.relacl) WHERE privilege_type = 'SELECT'),
                          (SELECT string_agg(pg_get_triggerdef(id) || ';', '') FROM weir.guards(v.view) WHERE job IN ('begun', 'final') AND NOT cloned))
      FROM pg_class c
     WHERE v.view = drop_view.view AND c.oid = to_regclass(format('weir.%I', v.view));
    IF NOT FOUND THEN
        RAISE EXCEPTION 'weir.drop_view: weir.% is not the view of an attached table or a subscription', view USING ERRCODE = 'undefined_table';
    END IF;
    EXECUTE format('DROP VIEW weir.%I;', view)
         || (SELECT coalesce(string_agg(format('DROP TRIGGER %I ON %s', name, relation), ';'), '') FROM weir.guards(view) WHERE job IN ('begun', 'final') AND NOT cloned);
END
$$;

-- Creates what weir.drop_view has dropped, with the view's owner and readers.
CREATE OR REPLACE FUNCTION weir.restore_view(view text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    statements text := (SELECT saved FROM weir.views v WHERE v.view = restore_view.view);
BEGIN
    IF statements IS NULL THEN
        RAISE EXCEPTION 'weir.restore_view: weir.drop_view hasn''t dropped weir.%', view USING ERRCODE = 'undefined_object';
    END IF;
    EXECUTE statements;
    UPDATE weir.views v SET saved = NULL WHERE v.view = restore_view.view;
EXCEPTION WHEN undefined_column OR undefined_table THEN
    RAISE EXCEPTION 'weir.restore_view: %', SQLERRM USING ERRCODE = SQLSTATE,
        HINT = 'Rename columns and tables before weir.drop_view or after weir.restore_view: the view follows a new name by itself.';
END
$$;

-- Gives a new subscription its triggers, and drops those of a cursor that is deleted. If the caller can't do that, the
-- triggers stay as they are. An attached table gets its triggers from weir usage attach.
CREATE OR REPLACE FUNCTION weir.note_view() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '2s' AS $$
DECLARE
    changed jsonb := to_jsonb(coalesce(NEW, OLD));
    name    text := coalesce('source_' || (changed ->> 'source'), 'subscription_' || (changed ->> 'name'));
BEGIN
    IF TG_OP = 'DELETE' THEN
        PERFORM weir.unguard(name);
    ELSIF EXISTS (SELECT FROM weir.tables_behind(name, 'weir_' || (changed ->> 'name'))) THEN
        PERFORM weir.guard(name);
    END IF;
    RETURN NULL;
EXCEPTION WHEN insufficient_privilege OR lock_not_available OR feature_not_supported THEN
    RAISE WARNING 'weir.%: the triggers of its table stay as they are: %', name, SQLERRM;
    RETURN NULL;
END
$$;

-- THE ORDER MATTERS: Postgres fires keep_view before note_view, by their names.
CREATE OR REPLACE TRIGGER keep_view AFTER INSERT OR DELETE ON weir.cursors FOR EACH ROW EXECUTE FUNCTION weir.check_pass();
CREATE OR REPLACE TRIGGER keep_view AFTER INSERT OR DELETE ON weir.subscriptions FOR EACH ROW EXECUTE FUNCTION weir.check_pass();
CREATE OR REPLACE TRIGGER note_view AFTER DELETE ON weir.cursors FOR EACH ROW WHEN (OLD.source <> 'usage') EXECUTE FUNCTION weir.note_view();
CREATE OR REPLACE TRIGGER note_view AFTER INSERT OR DELETE ON weir.subscriptions FOR EACH ROW EXECUTE FUNCTION weir.note_view();
CREATE OR REPLACE TRIGGER check_pass AFTER UPDATE OF snapshot ON weir.cursors
    FOR EACH ROW WHEN (NEW.source <> 'usage') EXECUTE FUNCTION weir.check_pass();
CREATE OR REPLACE TRIGGER check_pass AFTER UPDATE OF snapshot ON weir.subscriptions FOR EACH ROW EXECUTE FUNCTION weir.check_pass();
CREATE OR REPLACE TRIGGER check_pass BEFORE DELETE ON weir.escaped_rows
    FOR EACH ROW WHEN (OLD.what = 'renewed' AND pg_trigger_depth() = 0) EXECUTE FUNCTION weir.check_pass();
CREATE OR REPLACE TRIGGER check_pass AFTER DELETE ON weir.staged_rows REFERENCING OLD TABLE AS gone
    FOR EACH STATEMENT EXECUTE FUNCTION weir.check_pass();

INSERT INTO weir.views (view, mark)
SELECT 'source_' || source, 'weir_xact' FROM weir.cursors WHERE source <> 'usage'
 UNION ALL
SELECT 'subscription_' || name, 'weir_' || name FROM weir.subscriptions
    ON CONFLICT DO NOTHING;
SELECT weir.note_tables(view) FROM weir.views;

REVOKE ALL ON FUNCTION weir.counted, weir.uncounted, weir.tables_behind, weir.note_tables, weir.guards, weir.hidden_rows, weir.view_problem,
    weir.final_of, weir.digest, weir.check_pass, weir.note_escape, weir.row_json, weir.mark_final, weir.unguard, weir.guard, weir.bill_escaped, weir.drop_view,
    weir.restore_view, weir.note_view FROM PUBLIC;

-- Whoever may read a cursor may ask what it misses.
DO $$ BEGIN
    EXECUTE (SELECT coalesce(string_agg(DISTINCT format('GRANT EXECUTE ON FUNCTION weir.view_problem TO %1$s; GRANT SELECT ON weir.tallies TO %1$s', grantee::regrole), ';'), '')
               FROM pg_class c, aclexplode(c.relacl)
              WHERE c.oid IN ('weir.cursors'::regclass, 'weir.subscriptions'::regclass) AND privilege_type = 'SELECT' AND grantee NOT IN (0, c.relowner));
END $$;
-- +goose StatementEnd
