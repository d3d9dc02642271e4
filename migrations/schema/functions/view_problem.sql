-- Says which rows of a view's tables aren't billed or may not be, and after a colon what to do. NULL if there are none.
-- If all new rows were deleted, no cursor moves to make that certain.
CREATE OR REPLACE FUNCTION weir.view_problem(view text)
 RETURNS TABLE(problem text, unwatched text)
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
SELECT coalesce(
       weir.hidden_rows(v.view, counted),
       (SELECT 'writes to its table aren''t billed (' || string_agg(format('%s %s', n, what), ', ' ORDER BY what)
               || '): weir.escaped_rows has the rows; bill or dismiss them, as docs/tables.md shows'
          FROM (SELECT what, count(*) AS n
                  FROM weir.escaped_rows e
                 WHERE e.view = v.view
                   AND (certain OR CASE what WHEN 'deleted' THEN NOT pg_visible_in_snapshot(mark, counted) AND (noted_by = mark OR noted_at < now() - interval '5 seconds')
                                             ELSE pg_visible_in_snapshot(mark, counted) END)
                 GROUP BY what) e),
       weir.unmarked(v.view, v.mark)::text || ' has rows that became final without weir''s trigger, and aren''t billed: ' || fix,
       CASE WHEN v.guarded AND bare.top THEN format('%s lacks weir''s triggers, so rows can escape unnoticed: %s', bare.name, fix)
            WHEN v.guarded AND bare.written THEN format('the partition %s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s', bare.name, fix)
            WHEN v.guarded IS NULL AND (SELECT sum(pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)) FROM unnest(v.tables) t) NOT IN (0, v.writes)
            THEN format('%s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s, or weir.unguard to accept that', bare.name, fix)
            ELSE '' END),
       CASE WHEN bare.top THEN format('without weir''s triggers, rows of %s that are copied, changed or deleted early go unbilled and unnoticed: %s', bare.name, fix)
            WHEN NOT bare.top THEN format('%s is newer than weir''s triggers, so weir doesn''t check statements that name this partition: %s', bare.name, fix)
            ELSE coalesce((SELECT format('weir doesn''t check statements that name %s, the parent of its table: point the view at the parent, and %s', inhparent::regclass, fix)
                             FROM pg_inherits WHERE inhrelid = ANY (v.tables) AND inhparent <> ALL (v.tables) LIMIT 1), '') END
  FROM (SELECT) one
  LEFT JOIN weir.views v ON v.view = view_problem.view
 CROSS JOIN weir.counted(v.view) counted
 CROSS JOIN format('run SELECT weir.guard(%L)', v.view) fix
  LEFT JOIN LATERAL (
       SELECT b.name, b.top, pg_stat_get_tuples_updated(b.id) + pg_stat_get_tuples_deleted(b.id) > 0 AS written
         FROM weir.tables_behind(v.view, v.mark) b
         LEFT JOIN (SELECT relation, count(*) AS n FROM weir.guards(v.view) WHERE job IN ('copied', 'deleted') AND enabled GROUP BY 1) g ON g.relation = b.id
        WHERE g.n IS DISTINCT FROM 2
        ORDER BY b.top DESC, written DESC, b.name
        LIMIT 1) bare ON true
$function$;
