-- Is the last step of weir.record_changes: it bills each entry, or sets it aside. An entry is an amount of usage, or the
-- new state of a span.
CREATE OR REPLACE FUNCTION weir.record_entries(source text, entries weir.reading[], moment timestamp with time zone, handling text, late_before timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    entry  weir.reading;
    billed weir.reading[];
BEGIN
    FOREACH entry IN ARRAY coalesce(entries, '{}') LOOP
        IF handling <> 'usual' AND handling IS DISTINCT FROM entry.reason THEN
            entry.cause := NULL;
        END IF;
        IF handling = 'approved' THEN
            entry.reason := NULL;
        ELSIF handling <> 'usual' THEN
            entry.reason := handling;
        ELSIF coalesce(entry.until, entry.at) < late_before AND coalesce(entry.until, entry.at) >= entry.began THEN
            entry.reason := coalesce(entry.reason, 'late');
        END IF;

        IF handling = 'moving' AND entry.kind <> 'span' THEN
            PERFORM weir.note_unbilled_row(source, entry, moment);
        ELSIF entry.value IS NOT NULL AND NOT weir.recordable(entry) THEN
            -- The entry keeps its reason, which applies once weir.find_tenants has found its tenant.
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, data, noted_at)
            VALUES (source, entry.meter, 'invalid', to_jsonb(entry),
                    CASE WHEN entry.tenant_key IS NULL THEN entry.lookup END, moment);
        ELSIF handling = 'moving' THEN
            PERFORM weir.record_span(entry, moment, 'moving');
        ELSIF entry.reason IS NOT NULL THEN
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
            VALUES (source, entry.meter, entry.reason, to_jsonb(entry) - 'reason', moment);
        ELSIF entry.kind = 'span' THEN
            PERFORM weir.record_span(entry, moment, 'written');
        ELSE
            billed := billed || entry;
            IF entry.inserted AND entry.kind = 'period_counters' THEN
                PERFORM weir.queue_counter_change(source, entry, entry, NULL, moment, handling);
            END IF;
        END IF;
    END LOOP;
    IF billed IS NULL THEN
        RETURN;
    END IF;

    INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
    SELECT tenant_key, meter, value, at, dimensions, key FROM unnest(billed);

    -- A row can't tell later what it has cost if its mapping has a lookup, or if it is older than its mapping.
    -- Nor can the counter of a period tell when it has risen.
    WITH sharing AS MATERIALIZED (
        SELECT meter, remapped_at,
               CASE WHEN mapping ->> 'kind' = 'period_counters'
                      OR weir.has_lookup(concat_ws(' ', mapping ->> 'tenant', mapping ->> 'value', mapping ->> 'where'))
                    THEN 'infinity' ELSE remapped_at END AS before
          FROM weir.followed_meters m
         WHERE m.source = record_entries.source AND mapping ->> 'kind' IN ('sum', 'count', 'period_counters')
    )
    INSERT INTO weir.row_shares (row_at, at, noted_at, whole, meter, key, tenant_key, dimensions, value, seen, inserted)
    SELECT greatest(at, period_end), at, moment, (at < remapped_at) IS TRUE,
           meter, key, tenant_key, dimensions, value, value, inserted
      FROM unnest(billed) JOIN sharing USING (meter)
     WHERE EXISTS (SELECT FROM sharing WHERE before IS NOT NULL) AND at < before AND at > now() - interval '91 days';
END
$function$;
