-- Is the part of weir.record_changes for updated events.
CREATE OR REPLACE FUNCTION weir.record_changed_events(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    late_before timestamptz := weir.late_changes_before(moment, cardinality(news));
    drifting    text[]; -- the meters by which an unchanged row may read otherwise than it was billed
    remapped_at jsonb; -- for each meter, when its settings last changed
    redated_at  jsonb; -- a row that gets its first time may have been billed under another, if that time is before this
    predates    boolean;
    old         weir.reading;
    new         weir.reading;
    change      record;
    difference  weir.reading[];
    entry       weir.reading;
    entries     weir.reading[];
    waiting     weir.waiting_usage;
    to_measure  weir.waiting_usage[];
BEGIN
    SELECT jsonb_object_agg(m.meter, m.remapped_at),
           jsonb_object_agg(m.meter, CASE WHEN m.mapping -> 'at' <> m.earlier #> '{mapping,at}' THEN 'infinity'
                                          ELSE m.earlier ->> 'remapped_at' END),
           coalesce(array_agg(m.meter) FILTER (WHERE m.remapped_at IS NOT NULL OR weir.varies(m.mapping)), '{}')
      INTO remapped_at, redated_at, drifting
      FROM weir.followed_meters m WHERE m.source = record_changed_events.source;

    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        -- A row that excludes itself is refunded, even if a lookup has put it outside the filter before.
        IF new.excluded AND NOT old.excluded AND new.value IS NULL THEN
            old.value := coalesce(old.value, 0);
        END IF;
        old.excluded := new.excluded; -- neither is a change of the usage
        old.unpriced := new.unpriced;
        CONTINUE WHEN old = new AND (earlier_olds[i]).value IS NOT DISTINCT FROM (earlier_news[i]).value;

        -- A data migration bills nothing. It matters only to the later refund of a recent sum that was billed.
        IF handling = 'moving' THEN
            CONTINUE WHEN new.kind NOT IN ('sum', 'count') OR new.at < moment - interval '91 days';
            CONTINUE WHEN old.at < old.began OR NOT weir.measurable(old, lenient => false);
        END IF;
        IF (old.at < old.began) IS TRUE AND weir.is_new_row(source, old, inserted => false) THEN
            old.began := NULL;
            new.began := NULL;
        END IF;

        IF new.kind IN ('sum', 'count') THEN
            -- A row that lost its tenant stayed billed, even if that put it outside the filter. It returns like a restored one.
            IF old.tenant_key IS NULL AND new.tenant_key IS NOT NULL AND handling = 'usual' AND new.value <> 0
               AND coalesce(old.value, 0) = 0 AND coalesce((earlier_olds[i]).value, 0) = 0 THEN
                IF weir.billed_before(new.meter, new.key, new.at) <> 0 THEN
                    new.inserted := true;
                    new.cause := 'tenant_returned';
                    new.reason := 'late'; -- for weir.match_reinserted
                    entries := entries || new;
                    CONTINUE;
                END IF;
            END IF;
            IF old.at IS NOT NULL THEN
                predates := (old.at < (remapped_at ->> new.meter)::timestamptz) IS TRUE;
            ELSE
                predates := (coalesce(new.at, moment) < (redated_at ->> new.meter)::timestamptz) IS TRUE;
            END IF;
            change := weir.change_of_sum(old, new, earlier_olds[i], earlier_news[i], predates,
                                         new.meter = ANY (drifting), moment, handling, late_before);
            difference := change.to_bill;
            waiting := change.to_measure;
            -- A rise by the factor of this connection's last one may be a new unit, so it isn't billed in advance.
            IF waiting.reason = 'posted' AND waiting.usage -> 'factor' > '1' THEN
                IF cardinality(news) >= 20 OR current_setting('weir.factor', true) = waiting.usage ->> 'factor' THEN
                    waiting.reason := 'pending';
                END IF;
                PERFORM set_config('weir.factor', waiting.usage ->> 'factor', false);
            END IF;
            IF waiting.reason IS NOT NULL THEN
                to_measure := to_measure || waiting;
            END IF;
        ELSE
            IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
                new := weir.anonymised(old, new);
                CONTINUE WHEN old = new;
            END IF;
            difference := weir.event_difference(old, new, moment);
        END IF;
        FOREACH entry IN ARRAY coalesce(difference, '{}') LOOP
            CONTINUE WHEN weir.bills_nothing(entry);
            entries := entries || entry;
        END LOOP;
    END LOOP;

    IF to_measure IS NOT NULL THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at)
        SELECT record_changed_events.source, meter, reason, usage, was, data, moment FROM unnest(to_measure);
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT r.tenant_key, r.meter, r.value, r.at, r.dimensions, r.key
          FROM unnest(to_measure) c, jsonb_populate_recordset(NULL::weir.reading, c.data) r
         WHERE c.reason = 'posted' AND r.value <> 0;
    END IF;
    PERFORM weir.record_entries(source, entries, moment, handling, late_before);
END
$function$;
