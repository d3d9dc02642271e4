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
        PERFORM weir.watch_table(view, known.mark, t.id);
        CONTINUE WHEN final IS NULL;
        -- Postgres clones row triggers to a new partition, if its creator may execute their function.
        EXECUTE (SELECT coalesce(min(format('GRANT EXECUTE ON FUNCTION weir.mark_final TO %s', relowner::regrole)), '')
                   FROM pg_class WHERE oid = t.id AND relkind = 'p' AND NOT has_function_privilege(relowner, 'weir.mark_final()', 'EXECUTE'));
        CONTINUE WHEN NOT t.top;
        -- An index takes only a condition that depends on nothing but the row. A view writes it with the row's name.
        EXECUTE format('CREATE TEMP TABLE weir_row (LIKE %s); CREATE INDEX ON pg_temp.weir_row (%I) WHERE (%3$s);
                        CREATE TEMP VIEW weir_final AS SELECT FROM pg_temp.weir_row, (SELECT) other WHERE (%3$s) IS TRUE', t.id, known.mark, final);
        holds := substring(pg_get_viewdef('pg_temp.weir_final'::text::regclass) FROM '\sWHERE (.*);$');
        DROP TABLE pg_temp.weir_row CASCADE;
        EXECUTE format($sql$
            CREATE TRIGGER weir_begun_%1$s BEFORE INSERT ON %2$s FOR EACH ROW
              WHEN (NEW.%3$I = CASE WHEN %4$s THEN '1' ELSE pg_current_xact_id() END) EXECUTE FUNCTION weir.mark_final(%6$L, %3$L);
            CREATE TRIGGER weir_final_%1$s BEFORE UPDATE ON %2$s FOR EACH ROW
              WHEN (%4$s AND (OLD.%3$I = '1' OR OLD.%3$I = '0' AND NOT %5$s) OR OLD.%3$I > '1' AND NEW.%3$I = '1') EXECUTE FUNCTION weir.mark_final(%6$L, %3$L)$sql$,
            left(md5(view || t.id::oid), 8), t.id, known.mark, replace(holds, 'weir_row.', 'NEW.'), replace(holds, 'weir_row.', 'OLD.'), view);
        -- Of the rows that were written without the trigger, some can still wait, and some are final.
        EXECUTE format('ALTER TABLE %1$s DISABLE TRIGGER %5$I; UPDATE %1$s SET %2$I = ''1'' WHERE %3$s AND (%4$s) IS NOT TRUE;
                        UPDATE %1$s SET %2$I = pg_current_xact_id() WHERE %2$I = ''1'' AND (%4$s); ALTER TABLE %1$s ENABLE TRIGGER %5$I',
                       t.id, known.mark, weir.uncounted(known.mark, weir.counted(view)), final, 'weir_final_' || left(md5(view || t.id::oid), 8));
    END LOOP;
    UPDATE weir.views v SET guarded = true, final = guard.final, names = '{}' WHERE v.view = guard.view;
    PERFORM weir.note_tables(view);
    UPDATE weir.views v SET tables = ARRAY(SELECT unnest(v.tables) UNION SELECT unnest(known.tables)) -- the next pass must know which have left
     WHERE v.view = guard.view AND EXISTS (SELECT FROM weir.staged_rows s WHERE 'subscription_' || s.subscription = v.view);
    problem := (weir.hindrance(view, weir.counted(view))).problem; -- row security stops only a table with triggers
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$function$;
