-- Whether an id closely follows the one that weir.check_id() has last checked in this session. The result may be NULL.
CREATE OR REPLACE FUNCTION weir.is_checked_id(id bigint)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT (id - 1 - nullif(current_setting('weir.checked_id', true), '')::bigint) >> 13 = 0 -- 1 to 8,192 ahead
$function$;
