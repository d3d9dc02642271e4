-- Keeps a relay of release 0.12.0 or earlier out of weir.relays, and so from claiming. It doesn't see packed items, so it
-- would send their repeats, and misjudge invoices.
CREATE OR REPLACE FUNCTION weir.refuse_earlier_release()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RAISE EXCEPTION 'this relay is of release 0.12.0 or earlier, and could bill twice on the upgraded schema: %',
        'stop it and start the new release, or take the steps under "Rolling back" in docs/upgrading.md'
        USING ERRCODE = 'object_not_in_prerequisite_state';
END
$function$;
