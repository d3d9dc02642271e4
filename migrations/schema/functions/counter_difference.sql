-- Returns the entries that the change of a counter bills. An entry with a reason waits for a person.
--
--                          counters                 restarting_counters
--   100 → 130              30                       30
--   100 → 70               -30                      70 waits: it may be a correction
--   100 → 1                -99 waits: a reset?      1
--   100 leaves the filter  -100 waits: a pause?     nothing
--   100 enters the filter  100 waits                nothing
CREATE OR REPLACE FUNCTION weir.counter_difference(old weir.reading, new weir.reading)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
BEGIN
    IF old.paused AND new.paused THEN
        RETURN '{}';
    END IF;

    IF new.kind = 'restarting_counters' THEN
        IF old.value > coalesce(new.value, 0) THEN
            IF new.paused THEN
                RETURN '{}';
            ELSIF new.value > old.value / 2 THEN
                new.reason := 'reset';
            END IF;
            old.value := 0;
        END IF;
    ELSE
        IF new.paused THEN
            new.value := 0;
        ELSIF old.paused AND old.value <> 0 THEN
            old.value := 0;
            new.reason := 'reset';
        END IF;
        IF old.value > 0 AND coalesce(new.value, 0) BETWEEN 0 AND old.value / 100 THEN
            new.reason := 'reset';
        END IF;
    END IF;
    new.paused := false;
    RETURN weir.value_difference(old, new, moves => false);
END
$function$;
