-- Says which rows of a view's tables aren't billed or may not be, and after a colon what to do. NULL if there are none.
-- If all new rows were deleted, no cursor moves to make that certain.
CREATE OR REPLACE FUNCTION weir.view_problem(view text)
 RETURNS text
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
       (SELECT format('%s lacks weir''s triggers, so rows can escape unnoticed: run SELECT weir.guard(%L)', b.name, v.view)
          FROM weir.tables_behind(v.view, v.mark) b
          LEFT JOIN (SELECT relation, count(*) AS n FROM weir.guards(v.view) WHERE job IN ('copied', 'deleted') AND enabled GROUP BY 1) g ON g.relation = b.id
         WHERE v.guarded AND g.n IS DISTINCT FROM 2
         LIMIT 1))
  FROM weir.views v, weir.counted(v.view) counted
 WHERE v.view = view_problem.view
$function$;
