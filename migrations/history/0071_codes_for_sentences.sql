-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.acknowledgements ADD COLUMN IF NOT EXISTS item_id bigint;

ALTER TABLE weir.operations ADD COLUMN IF NOT EXISTS basis text;

-- Creates weir's triggers on the tables behind a view, and accepts these tables as the right ones. final is a condition
-- on their columns: a row counts when it first holds. NULL keeps the condition, and '' removes it.
CREATE OR REPLACE FUNCTION weir.guard(view text, final text DEFAULT NULL::text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET client_min_messages TO 'warning'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = guard.view);
    problem text := (SELECT h.problem FROM weir.hindrance(view, weir.counted(view)) h WHERE guard_helps IS NOT TRUE);
    t       record;
    holds   text;
    called  name;
    part    text[];
BEGIN
    IF NOT EXISTS (SELECT FROM weir.tables_behind(view, known.mark)) THEN
        RAISE EXCEPTION 'weir.guard: weir.% is not the view of an attached table or a subscription', view
            USING ERRCODE = 'undefined_table', HINT = 'Write source_NAME or subscription_NAME. The view must read the table''s column of type xid8.';
    ELSIF problem IS NOT NULL THEN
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
        PERFORM weir.watch_table(view, known.mark, t.id);
        FOREACH part SLICE 1 IN ARRAY ARRAY[
            ['begun', 'BEFORE INSERT', format('FOR EACH ROW WHEN (NEW.%I = CASE WHEN %s THEN ''1'' ELSE pg_current_xact_id() END)', known.mark, replace(holds, 'weir_row.', 'NEW.'))],
            ['final', 'BEFORE UPDATE', format('FOR EACH ROW WHEN (%2$s AND (OLD.%1$I = ''1'' OR OLD.%1$I = ''0'' AND NOT %3$s) OR OLD.%1$I > ''1'' AND NEW.%1$I = ''1'')',
                                              known.mark, replace(holds, 'weir_row.', 'NEW.'), replace(holds, 'weir_row.', 'OLD.'))]] LOOP
            CONTINUE WHEN final IS NULL OR NOT t.top;
            called := format('weir_%s_%s', part[1], left(md5(view || t.id::oid), 8));
            EXECUTE format('CREATE TRIGGER %I %s ON %s %s EXECUTE FUNCTION weir.mark_final(%L, %L)',
                           called, part[2], t.id, part[3], view, known.mark);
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
$function$;

-- Lists the triggers that weir.guard has created for a view, with their clones on partitions.
CREATE OR REPLACE FUNCTION weir.guards(view text)
 RETURNS TABLE(id oid, relation regclass, name name, job text, cloned boolean, enabled boolean)
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
#variable_conflict use_column
BEGIN -- PL/pgSQL keeps the plan, which costs more than running it
RETURN QUERY
SELECT t.oid, t.tgrelid::regclass, t.tgname, split_part(t.tgname, '_', 2), t.tgparentid <> 0, t.tgenabled IN ('O', 'A')
  FROM pg_depend d
  JOIN pg_trigger t ON t.oid = d.objid
 WHERE d.refclassid = 'pg_proc'::regclass AND d.classid = 'pg_trigger'::regclass
   AND d.refobjid IN (to_regprocedure('weir.note_escape()'), to_regprocedure('weir.mark_final()'))
   AND split_part(encode(t.tgargs, 'escape'), E'\\000', 1) = view;
END
$function$;

-- Says why a view's cursor must not move, and after a colon what to do: it would pass rows that the view doesn't show.
-- That is NULL if the cursor may move. Tables that the owner of this schema may not read are taken as empty.
CREATE OR REPLACE FUNCTION weir.hindrance(view text, counted pg_snapshot, OUT problem text, OUT guard_helps boolean)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
AS $function$
DECLARE
    known  weir.views := (SELECT v FROM weir.views v WHERE v.view = hindrance.view);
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
        RETURN; -- the view is gone, which stops the cursor anyway
    ELSIF other IS NOT NULL AND known.guarded THEN
        problem := format('row security may hide rows of %s from the view, so all rows wait: give the view''s owner BYPASSRLS, or a policy FOR SELECT USING (true)', other);
        RETURN;
    END IF;
    SELECT c.oid INTO other
      FROM unnest(known.names) name
      JOIN pg_namespace n ON n.nspname = (parse_ident(name))[1]::name
      JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = (parse_ident(name))[2]::name
     WHERE c.relkind IN ('r', 'p') AND c.oid <> ALL (behind)
       AND c.oid <> ALL (known.tables);
    IF FOUND THEN
        problem := format('the table %s was replaced, and the view still reads the old one, so all rows wait: point the view at the new table', other);
        RETURN;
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
                    problem := format('%s has left the view with rows that aren''t counted, so all rows wait: copy its rows WHERE %s to the table that takes its place, with their %I',
                                      other, weir.uncounted(known.mark, counted), known.mark);
                    RETURN;
                ELSIF joined <> '{}' AND starts_with(view, 'source_') THEN
                    EXECUTE format('SELECT EXISTS (%3$s) AND EXISTS (SELECT FROM ONLY %1$s WHERE weir_xact <> ''1'' AND pg_visible_in_snapshot(weir_xact, $1) AND ROW(%2$s)::text IN (%3$s))', other, shown,
                                   (SELECT string_agg(format('SELECT ROW(%s)::text FROM ONLY %s WHERE %s', shown, t, weir.uncounted(known.mark, counted)), ' UNION ALL ') FROM unnest(joined) t))
                       INTO hidden USING counted;
                    IF hidden THEN
                        problem := format(copies, format('those that have the same (%s) as a row of %s', shown, other));
                        RETURN;
                    END IF;
                END IF;
            ELSIF pg_partition_root(other) = ANY (known.tables) THEN
                EXECUTE format('SELECT EXISTS (SELECT FROM ONLY %s WHERE %2$I > ''1'' AND pg_visible_in_snapshot(%2$I, $1))', other, known.mark) INTO hidden USING counted;
                IF hidden THEN
                    problem := format('the new partition %s came with rows that the cursor has passed, so all rows wait: if they aren''t billed, set their %I to DEFAULT; if they are, run SELECT weir.guard(%L)',
                                      other, known.mark, view);
                    guard_helps := true;
                    RETURN;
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
                problem := format(copies, format('those whose time is before %s', moved));
                RETURN;
            END IF;
        EXCEPTION WHEN insufficient_privilege THEN
            NULL;
        END;
    END IF;
    movers := ARRAY(SELECT DISTINCT mark FROM weir.tallies r WHERE r.view = hindrance.view AND rows <= 0 AND removed IS NOT NULL
                       AND EXISTS (SELECT FROM weir.tallies i WHERE i.view = r.view AND i.mark = r.mark AND i.rows > 0));
    IF movers <> '{}' THEN
        FOR other IN SELECT id FROM weir.tables_behind(view, known.mark) WHERE top AND has_table_privilege(id, 'SELECT') AND NOT row_security_active(id) LOOP
            again := '(weir_xact, ' || weir.digest(view, other, true) || format(') IN (SELECT mark, unnest(removed) FROM weir.tallies WHERE view = %L AND rows = 0)', view);
            CONTINUE WHEN again IS NULL;
            EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE weir_xact = ANY ($1) AND %s)', other, again) INTO hidden USING movers;
            IF hidden THEN
                problem := format('counted rows were deleted and inserted again with new marks, so all rows wait: unless they are new usage (then write DEFAULT for ''2''), '
                                  'run UPDATE %s SET weir_xact = ''2'' WHERE weir_xact BETWEEN %L AND %L AND %s', other,
                                  (SELECT min(m) FROM unnest(movers) m), (SELECT max(m) FROM unnest(movers) m), again);
                RETURN;
            END IF;
        END LOOP;
    END IF;
    IF EXISTS (SELECT FROM weir.escaped_rows e WHERE e.view = hindrance.view AND NOT certain AND what = 'renewed' AND pg_visible_in_snapshot(mark, counted)) THEN
        problem := format('counted rows got a new weir_xact and would count twice, so all rows wait: leave that column out of upserts, and run SELECT weir.bill_escaped(%L, ''renewed'')', view);
        RETURN;
    END IF;
    IF known.final IS NOT NULL AND EXISTS (SELECT unnest(behind) EXCEPT SELECT relation FROM weir.guards(view) WHERE job = 'final' AND enabled) THEN
        problem := format('a table lacks the trigger that marks final rows, so all rows wait: run SELECT weir.guard(%L)', view);
        guard_helps := true;
        RETURN;
    END IF;
END
$function$;
REVOKE ALL ON ROUTINE weir.hindrance(text,pg_snapshot) FROM PUBLIC;

-- The problem of weir.hindrance.
CREATE OR REPLACE FUNCTION weir.hidden_rows(view text, counted pg_snapshot)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT problem FROM weir.hindrance(view, counted)
$function$;

-- Lists the tables whose marks a view reads, with their partitions and children. A top table inherits no row triggers
-- from another one of them. columns are those that the view reads of the table or its parent.
CREATE OR REPLACE FUNCTION weir.tables_behind(view text, mark name)
 RETURNS TABLE(id regclass, name text, top boolean, columns name[], secured regclass)
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET enable_seqscan TO 'off'
AS $function$
#variable_conflict use_column
BEGIN -- PL/pgSQL keeps the plan, which costs more than running it. OFFSET 0 keeps it from reading whole catalogs.
RETURN QUERY
WITH RECURSIVE reads (id, number, through) AS (
    SELECT to_regclass(format('weir.%I', view))::oid, 0, 0::oid
     UNION
    SELECT d.refobjid, d.refobjsubid, r.id
      FROM reads r
      JOIN LATERAL (SELECT * FROM pg_depend
                     WHERE classid = 'pg_rewrite'::regclass
                       AND objid = (SELECT oid FROM pg_rewrite WHERE ev_class = r.id AND rulename = '_RETURN')
                    OFFSET 0) d ON d.refclassid = 'pg_class'::regclass
), whole (id) AS (
    SELECT r.id
      FROM (SELECT DISTINCT id, through FROM reads) r
     WHERE strpos((SELECT ev_action::text FROM pg_rewrite WHERE ev_class = r.through AND rulename = '_RETURN'),
                  format(':varattno 0 :vartype %s ', (SELECT reltype FROM pg_class WHERE oid = r.id))) > 0
), marked (id, columns) AS (
    SELECT r.id, array_agg(DISTINCT a.attname ORDER BY a.attname)
      FROM reads r
      JOIN LATERAL (SELECT * FROM pg_attribute WHERE attrelid = r.id OFFSET 0) a ON (a.attnum = r.number
           OR r.id IN (TABLE whole) AND a.attnum > 0 AND NOT a.attisdropped AND NOT (a.atttypid = 'xid8'::regtype AND starts_with(a.attname, 'weir_')))
     GROUP BY r.id
    HAVING bool_or(a.attname = mark)
     UNION
    SELECT i.inhrelid, m.columns FROM marked m, LATERAL (SELECT * FROM pg_inherits WHERE inhparent = m.id OFFSET 0) i
)
SELECT c.oid::regclass, c.oid::regclass::text,
       NOT (c.relispartition AND EXISTS (SELECT FROM pg_inherits WHERE inhrelid = c.oid AND inhparent IN (SELECT id FROM marked))), m.columns,
       (SELECT min(t.oid)::regclass
          FROM reads r
          JOIN LATERAL (SELECT * FROM pg_class WHERE oid = r.id OFFSET 0) t ON t.relrowsecurity
          JOIN pg_class v ON v.oid = r.through
          JOIN pg_roles u ON u.rolname = CASE WHEN v.reloptions::text ~* 'security_invoker=(t|on|y|1)' THEN session_user ELSE pg_get_userbyid(v.relowner) END
         WHERE NOT (u.rolsuper OR u.rolbypassrls OR pg_has_role(u.oid, t.relowner, 'USAGE') AND NOT t.relforcerowsecurity)
           AND (SELECT bool_and(polpermissive) AND bool_or(pg_get_expr(polqual, polrelid) = 'true')
                  FROM pg_policy, unnest(polroles) grantee
                 WHERE polrelid = t.oid AND polcmd IN ('r', '*') AND (grantee = 0 OR pg_has_role(u.oid, grantee, 'USAGE'))) IS NOT TRUE)
  FROM marked m
  JOIN LATERAL (SELECT * FROM pg_class WHERE oid = m.id OFFSET 0) c ON c.relkind IN ('r', 'p');
END
$function$;

-- Says which rows of a view's tables aren't billed or may not be, and after a colon what to do. NULL if there are none.
-- unguarded says the same of missing triggers, and unwatched what could go unnoticed.
-- If all new rows were deleted, no cursor moves to make that certain.
CREATE OR REPLACE FUNCTION weir.view_state(view text)
 RETURNS TABLE(problem text, unguarded text, unwatched text)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = view_state.view);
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
       AND (b.top OR b.id = ANY (known.tables)) -- the next pass gives a new partition its triggers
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
                  WHERE e.view = view_state.view
                    AND e.id NOT IN (SELECT weir.harmless_notes(view_state.view))
                    AND (certain OR CASE what WHEN 'deleted' THEN NOT pg_visible_in_snapshot(mark, counted) AND (noted_by = mark OR noted_at < now() - interval '5 seconds')
                                              ELSE pg_visible_in_snapshot(mark, counted) END)
                  GROUP BY what) e),
        stuck || CASE WHEN known.final IS NOT NULL THEN ' has rows that became final without weir''s trigger, and aren''t billed: ' || fix
                      ELSE format(' has rows whose %I is 1, but no condition makes them final: set it to DEFAULT to bill them, or else to ''0''', known.mark) END,
        CASE WHEN NOT known.guarded THEN ''
             ELSE replica END);
    unguarded := CASE
        WHEN known.guarded AND bare.top THEN format('%s lacks weir''s triggers, so rows can escape unnoticed: %s', bare.name, fix)
        WHEN known.guarded AND bare.written THEN format('the partition %s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s', bare.name, fix)
        WHEN known.guarded IS NULL AND (SELECT sum(pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)) FROM unnest(known.tables) t) NOT IN (0, known.writes)
        THEN format('%s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s, or weir.unguard to accept that', bare.name, fix)
        END;
    unwatched := CASE
        WHEN bare.top AND bare.secured IS NOT NULL THEN format('rows of %s that row security hides from the view go unbilled and unnoticed: give the view''s owner BYPASSRLS, and %s', bare.secured, fix)
        WHEN bare.top THEN coalesce(replica, format('without weir''s triggers, rows of %s that are copied, changed or deleted early go unbilled and unnoticed: %s', bare.name, fix))
        WHEN NOT bare.top THEN format('%s is newer than weir''s triggers, so weir doesn''t check statements that name this partition: %s', bare.name, fix)
        ELSE coalesce((SELECT format('weir doesn''t check statements that name %s, the parent of its table: point the view at the parent, and %s', inhparent::regclass, fix)
                         FROM pg_inherits WHERE inhrelid = ANY (known.tables) AND inhparent <> ALL (known.tables) LIMIT 1), '') END;
    RETURN NEXT;
END
$function$;
REVOKE ALL ON ROUTINE weir.view_state(text) FROM PUBLIC;

-- The first problem of weir.view_state, or ''.
CREATE OR REPLACE FUNCTION weir.view_problem(view text)
 RETURNS TABLE(problem text, unwatched text)
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT coalesce(s.problem, s.unguarded, ''), s.unwatched FROM weir.view_state(view) s
$function$;
-- +goose StatementEnd
