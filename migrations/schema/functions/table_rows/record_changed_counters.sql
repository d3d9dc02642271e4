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
    marker   weir.reading; -- a change of 0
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
                new.cause := 'first_value';
            END IF;
        END IF;

        -- A row that moves on to a new period restarts: from 100 in March to 5 in April bills 5. If the two periods
        -- overlap, only a fall proves that. With the same value, its dates were corrected, and a rise may be either.
        IF old.period_start <> new.period_start AND (new.period_start >= old.period_end OR old.value IS DISTINCT FROM new.value) THEN
            IF old.value = 0 THEN
                PERFORM weir.queue_counter_change(source, old, old, 'restarted', moment, handling);
            ELSIF new.period_start < old.period_end AND new.value > old.value THEN
                new.cause := 'period_changed';
            END IF;
            CONTINUE WHEN new.paused;
            old := NULL;
        ELSIF weir.withdraw_invalid(old) THEN
            old := NULL;
        ELSIF new.kind = 'period_counters' AND old.key <> new.key THEN
            marker := new;
            marker.value := 0;
            PERFORM weir.queue_counter_change(source, old, marker, 'renamed', moment, handling);
            old.key := new.key;
        END IF;

        FOREACH entry IN ARRAY weir.counter_difference(old, new) LOOP
            entry.at := weir.counter_time(entry, moment);
            CONTINUE WHEN entry.paused OR weir.bills_nothing(entry);
            IF entry.cause IS NOT NULL THEN
                entry.reason := 'reset';
            END IF;
            IF entry.kind IN ('period_counters', 'lifetime_counters') AND entry.value < 0 AND old.value > 0
               AND weir.recordable(entry) THEN
                PERFORM weir.queue_counter_change(source, old, entry,
                                                  CASE WHEN weir.is_emptied(old, new) THEN 'emptied' ELSE 'fell' END, moment, handling);
            ELSIF new.value > 5 * old.value AND old.value > 0 AND handling = 'usual' AND entry.cause IS NULL AND weir.recordable(entry)
                  AND (cardinality(news) >= 20 OR entry.at < moment - interval '1 hour') THEN -- for weir.hold_rewrites
                INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
                VALUES (source, entry.meter, 'late', to_jsonb(entry) - 'cause' || jsonb_build_object('factor', new.value / old.value), moment);
            ELSE
                entries := entries || entry;
            END IF;
        END LOOP;
    END LOOP;
    PERFORM weir.record_entries(source, entries, moment, handling, weir.late_changes_before(moment, cardinality(news)));
END
$function$;
