-- Refuses the item of a relay that doesn't know cutovers, since it would send all usage to the meter's lane.
CREATE OR REPLACE FUNCTION weir.refuse_old_relay()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.windows'::regclass THEN
        RAISE EXCEPTION 'weir.refuse_old_relay() belongs to weir.windows alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF EXISTS (SELECT FROM weir.cutovers WHERE meter = NEW.meter) THEN
        RAISE EXCEPTION 'the meter % is in shadow mode or has cutovers, which this relay doesn''t know: upgrade it', NEW.meter
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN NULL;
END
$function$;
