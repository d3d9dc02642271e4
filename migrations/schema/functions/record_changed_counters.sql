-- Is the part of weir.record_changes for updated counters. A change is billed to the tenant that the row then has.
CREATE OR REPLACE FUNCTION weir.record_changed_counters(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    remapped text[] := ARRAY(SELECT meter FROM weir.followed_meters m
                              WHERE m.source = record_changed_counters.source AND remapped_at IS NOT NULL);
    old      weir.reading;
    new      weir.reading;
    earlier  weir.reading;
    entry    weir.reading;
    entries  weir.reading[];
BEGIN
    IF handling = 'moving' THEN
        RETURN;
    END IF;
    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        CONTINUE WHEN old = new;

        IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
            new := weir.anonymised(old, new);
            CONTINUE WHEN old = new;
        ELSIF new.meter = ANY (remapped) AND coalesce(old.value, 0) = 0 THEN
            -- The first value of a new column may be a copy of what the earlier column has billed.
            earlier := earlier_olds[i];
            IF old.value IS NULL AND (earlier.meter IS NULL OR earlier.value <> 0)
               OR earlier.value <> 0 AND new.value >= earlier.value THEN
                new.reason := 'reset';
            END IF;
        END IF;
        IF weir.withdraw_invalid(old) THEN
            old := NULL;
        END IF;

        FOREACH entry IN ARRAY weir.counter_difference(old, new) LOOP
            entry.at := moment;
            CONTINUE WHEN entry.paused OR weir.bills_nothing(entry);
            entries := entries || entry;
        END LOOP;
    END LOOP;
    PERFORM weir.record_entries(source, entries, moment, handling, weir.late_changes_before(moment, cardinality(news)));
END
$function$;
