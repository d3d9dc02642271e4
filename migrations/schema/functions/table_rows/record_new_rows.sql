-- Is the part of weir.record_changes for inserted rows of any kind, and for usage that has waited.
CREATE OR REPLACE FUNCTION weir.record_new_rows(source text, news weir.reading[], moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    new         weir.reading;
    entries     weir.reading[];
    late_before timestamptz := moment - interval '72 hours'; -- older rows may be a backfill
    late_rows   int := 0;
    -- While an insert has waited unread, a rise of its row may have been billed. That of an older row has waited too.
    has_waited   boolean := moment < now();
    known_before timestamptz := moment - CASE WHEN has_waited THEN interval '24 hours' ELSE interval '1 hour' END;
    returned     jsonb; -- the keys of counters that were billed before
BEGIN
    -- A counter seems to be restored if it has at least half of what its key was billed. One that may be reset can also
    -- have counted from 0 again, so it takes five, and most of the statement's.
    IF handling = 'usual' AND NOT has_waited
       AND ((news[1]).kind = 'lifetime_counters' OR (news[1]).kind = 'counters' AND cardinality(news) >= 5) THEN
        SELECT jsonb_object_agg(key, true) FILTER (WHERE is_known) INTO returned
          FROM (SELECT key, kind, weir.billed_before(meter, key, 'infinity') / 2 BETWEEN 1e-20 AND value AS is_known
                  FROM unnest(news) WHERE value > 0 OFFSET 0) counters
        HAVING min(kind) = 'lifetime_counters'
            OR count(DISTINCT key) FILTER (WHERE is_known) >= greatest(5, count(DISTINCT key) / 2 + 1);
    END IF;
    FOREACH new IN ARRAY news LOOP
        IF new.kind LIKE '%counters' AND handling <> 'approved' THEN
            CONTINUE WHEN new.paused;
            new.at := weir.counter_time(new, moment);
            new.inserted := new.kind = 'period_counters' AND new.value > 0 AND handling IN ('usual', 'loaded');
        END IF;

        IF handling = 'usual' THEN
            IF new.kind IN ('sum', 'count', 'span') THEN
                new.inserted := true;
            END IF;
            -- A new event is billed even if it is dated a little before billing began. A person decides on an older one.
            IF new.at < new.began AND new.kind <> 'span' THEN
                IF weir.is_new_row(source, new, inserted => true) THEN
                    new.began := NULL;
                    IF new.at < moment - interval '24 hours' THEN
                        new.reason := 'old';
                    END IF;
                END IF;
            END IF;
            -- A row that was billed before waits. A younger event is left to the comparison, which costs its insert nothing.
            IF new.kind IN ('sum', 'count') AND new.at < known_before THEN
                IF weir.billed_before(new.meter, new.key, new.at) IS NOT NULL THEN
                    new.reason := 'late'; -- for weir.match_reinserted
                END IF;
            ELSIF returned ? new.key THEN
                new.reason := 'loaded';
                new.cause := 'returned_counter';
            END IF;
            IF coalesce(new.until, new.at) < late_before THEN
                late_rows := late_rows + 1;
            END IF;
        END IF;

        -- An approved span may be a change that has waited. Without a value, it refunds the row.
        IF NOT weir.bills_nothing(new) OR new.kind = 'span' AND handling = 'approved' THEN
            entries := entries || new;
        END IF;
    END LOOP;

    -- A connection's first 20 late rows don't wait, so that an application's test with a frozen clock sees its bill.
    IF late_rows > 0 THEN
        late_rows := late_rows + concat(0, substring(current_setting('weir.aged', true) FROM '^[0-9]{1,2}'))::int;
        PERFORM set_config('weir.aged', least(late_rows, 20)::text, false);
        PERFORM set_config('weir.backdated', (late_rows <= 20)::text, true); -- for weir.late_changes_before
        IF late_rows <= 20 THEN
            late_before := '-infinity';
        END IF;
    END IF;
    PERFORM weir.record_entries(source, entries, moment, handling, late_before);
END
$function$;
