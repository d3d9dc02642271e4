-- Returns the entries that the change of a counter bills. An entry with a cause waits for a person.
--
--                          counters                 restarting_counters
--   100 → 130              30                       30
--   100 → 70               -30                      70 waits: it may be a correction
--   100 → 1                -99 waits: a reset?      1
--   100 leaves the filter  -100 waits: a pause?     nothing
--   100 enters the filter  100 waits                nothing
--
-- Counters that name their period, and lifetime_counters, are like counters, but 100 → 1 is a refund.
CREATE OR REPLACE FUNCTION weir.counter_difference(old weir.reading, new weir.reading)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    may_be_reset boolean := new.kind <> 'lifetime_counters' AND new.period_start IS NULL;
BEGIN
    IF old.paused AND new.paused THEN
        RETURN '{}';
    END IF;

    IF new.kind = 'restarting_counters' THEN
        IF old.value > coalesce(new.value, 0) THEN
            IF new.paused THEN
                RETURN '{}';
            ELSIF new.value > old.value / 2 THEN
                new.cause := 'small_fall';
            END IF;
            old.value := 0;
        END IF;
    ELSE
        IF new.paused THEN
            new.value := 0;
        ELSIF old.paused AND old.value <> 0 THEN
            old.value := 0;
            new.cause := 'entered_filter';
        END IF;
        IF old.value > 0 AND new.paused THEN
            new.cause := 'left_filter';
        ELSIF weir.is_emptied(old, new) AND may_be_reset THEN
            new.cause := 'fell_to_zero';
        END IF;
    END IF;
    new.paused := false;
    RETURN weir.value_difference(old, new, moves => false);
END
$function$;
