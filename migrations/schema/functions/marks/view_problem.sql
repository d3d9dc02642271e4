-- The first problem of weir.view_state, or ''.
CREATE OR REPLACE FUNCTION weir.view_problem(view text)
 RETURNS TABLE(problem text, unwatched text)
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT coalesce(s.problem, s.unguarded, ''), s.unwatched FROM weir.view_state(view) s
$function$;
