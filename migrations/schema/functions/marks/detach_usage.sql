-- Ends the counting of an attached source. What is counted stays in weir.windows and is billed. While there are rows
-- that aren't counted it refuses, unless they are to be lost.
CREATE OR REPLACE FUNCTION weir.detach_usage(source text, lose_uncounted boolean DEFAULT false)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    counted   pg_snapshot := (SELECT snapshot FROM weir.cursors c WHERE c.source = detach_usage.source AND c.since IS NOT NULL FOR UPDATE);
    uncounted boolean;
BEGIN
    IF counted IS NULL THEN
        RAISE EXCEPTION 'weir.detach_usage: no table is attached as %', source USING ERRCODE = 'undefined_object';
    ELSIF NOT lose_uncounted THEN
        EXECUTE format('SELECT EXISTS (SELECT FROM weir.%I WHERE %s)', 'source_' || source, weir.uncounted('xact', counted)) INTO uncounted;
        IF uncounted THEN
            RAISE EXCEPTION 'weir.source_%: some rows aren''t counted yet', source
                USING ERRCODE = 'object_in_use', HINT = 'Wait until a relay that has usage.meters has counted them, and try '
                    'again. weir usage status shows the progress.';
        END IF;
    END IF;
    DELETE FROM weir.cursors c WHERE c.source = detach_usage.source;
END
$function$;
