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
    replica text := (SELECT format('logical replication writes %s, so no trigger sees its changes, and its rows may carry '
                                   'the publisher''s transaction ids: let weir read the table on the publisher, or see '
                                   'docs/relay/tables.md', srrelid::regclass)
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
        (weir.hindrance(view, counted)).problem,
        (SELECT format('its view has left out rows that had no partner in an inner join, or were hidden until a later time '
                       '(%s in all, such as %s): add the missing rows to the joined table, or wait until the rows are due. '
                       'If you mean to skip such rows, use a LEFT JOIN, and exclude them with WHERE. Then run SELECT '
                       'weir.bill_escaped(%L, ''dropped'')',
                       count(*) OVER (), coalesce((SELECT string_agg(k.name || ' ' || (data ->> k.name), ', ') FROM weir.primary_key_columns(relation) k), 'note ' || id), e.view)
           FROM weir.escaped_rows e WHERE e.view = view_state.view AND what = 'dropped' ORDER BY id LIMIT 1),
        (SELECT 'some writes to its table aren''t billed (' || string_agg(format('%s %s', n, what), ', ' ORDER BY what)
                || '): see weir.escaped_rows, and bill or dismiss them as docs/relay/tables.md shows'
           FROM (SELECT what, sum(CASE what WHEN 'lost' THEN (data ->> 'rows')::bigint ELSE 1 END) AS n
                   FROM weir.escaped_rows e
                  WHERE e.view = view_state.view
                    AND e.id NOT IN (SELECT weir.harmless_notes(view_state.view))
                    AND (certain OR CASE what WHEN 'deleted' THEN NOT pg_visible_in_snapshot(mark, counted) AND (noted_by = mark OR noted_at < now() - interval '5 seconds')
                                              ELSE pg_visible_in_snapshot(mark, counted) END)
                  GROUP BY what) e),
        stuck || CASE WHEN known.final IS NOT NULL THEN ' has rows that became final without weir''s trigger, and aren''t billed: ' || fix
                      ELSE format(' has rows whose %I is 1, which means not final yet, but it has no condition for final '
                                  'rows: set that column to DEFAULT to bill those rows, or to ''0'' to skip them',
                                  known.mark) END,
        CASE WHEN NOT known.guarded THEN ''
             ELSE replica END);
    unguarded := CASE
        WHEN known.guarded AND bare.top THEN format('%s lacks weir''s triggers, so rows that are copied, changed or deleted '
            'can go unbilled without a warning: %s', bare.name, fix)
        WHEN known.guarded AND bare.written THEN format('the partition %s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s', bare.name, fix)
        WHEN known.guarded IS NULL AND (SELECT sum(pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)) FROM unnest(known.tables) t) NOT IN (0, known.writes)
        THEN format('%s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s, or call '
                    'weir.unguard to accept that risk', bare.name, fix)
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
