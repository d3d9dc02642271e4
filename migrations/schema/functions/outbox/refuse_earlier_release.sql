-- Stops a relay of an earlier release from registering in weir.relays, and so from claiming items. Such a relay doesn't
-- know all reasons why an item must wait, so it could bill wrongly.
CREATE OR REPLACE FUNCTION weir.refuse_earlier_release()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RAISE EXCEPTION 'this relay is of an earlier release, and could bill wrongly on the upgraded schema: %',
        'stop it and start the new release, or take the steps under "Rolling back" in docs/upgrading.md'
        USING ERRCODE = 'object_not_in_prerequisite_state';
END
$function$;
