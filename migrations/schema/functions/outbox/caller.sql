-- Returns the role that runs the statement, even inside a SECURITY DEFINER function.
CREATE OR REPLACE FUNCTION weir.caller()
 RETURNS name
 LANGUAGE sql
 STABLE
AS $function$
SELECT coalesce(nullif(current_setting('role'), 'none')::name, session_user)
$function$;
