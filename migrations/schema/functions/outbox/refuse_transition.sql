-- Refuses an update of weir.deliveries that isn't a transition of the state machine.
CREATE OR REPLACE FUNCTION weir.refuse_transition()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog'
AS $function$
BEGIN
    RAISE EXCEPTION 'weir.deliveries: no transition of item % from % (said to be %) to %',
                    OLD.id, OLD.state, coalesce(NEW.from_state, 'none'), NEW.state
        USING ERRCODE = 'restrict_violation',
              HINT = 'Use weir''s commands; each update sets from_state to the state that it leaves.';
END
$function$;
