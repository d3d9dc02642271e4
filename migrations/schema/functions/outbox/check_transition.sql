-- Refuses an update of weir.deliveries that isn't a transition of the state machine. Each allowed transition is written
-- as the initials of its two states: pl is from pending to leased. weir.check_delivery() has already refused any
-- unknown state.
CREATE OR REPLACE FUNCTION weir.check_transition()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog'
AS $function$
BEGIN
    IF NEW.from_state IS DISTINCT FROM OLD.state OR NEW.lease_token < OLD.lease_token OR NEW.id <> OLD.id
       OR NEW.exporter <> OLD.exporter
       OR strpos('pp pl pu pq  lp ll la lu lr lq  ac ar  up ua ur  rr  qp qq', left(OLD.state, 1) || left(NEW.state, 1)) = 0 THEN
        RAISE EXCEPTION 'weir.deliveries: no transition of item % from % (said to be %) to %',
                        OLD.id, OLD.state, coalesce(NEW.from_state, 'none'), NEW.state
            USING ERRCODE = 'restrict_violation',
                  HINT = 'Use weir''s commands; each update sets from_state to the state that it leaves.';
    END IF;
    RETURN NULL;
END
$function$;
