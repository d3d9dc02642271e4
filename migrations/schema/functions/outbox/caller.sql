-- The role that runs the statement, also inside a function with the definer's rights.
CREATE OR REPLACE FUNCTION weir.caller()
 RETURNS name
 LANGUAGE sql
 STABLE
AS $function$
SELECT coalesce(nullif(current_setting('role'), 'none')::name, session_user)
$function$;
