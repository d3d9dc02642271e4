-- Notes a summed event that a data migration has inserted, or a person has dismissed, so that its refund takes nothing
-- from its tenant. A row with an earlier time may be the copy of one that was billed: weir then doesn't know to whom.
CREATE OR REPLACE FUNCTION weir.note_unbilled_row(source text, event weir.reading, moment timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    may_be_copy boolean := event.at < now() AND event.began IS NOT NULL;
    remapped_at timestamptz;
BEGIN
    IF event.kind IN ('sum', 'count') AND weir.recordable(event) AND event.at > moment - interval '91 days' THEN
        SELECT m.remapped_at INTO remapped_at
          FROM weir.followed_meters m WHERE m.source = note_unbilled_row.source AND m.meter = event.meter;
        INSERT INTO weir.row_shares (row_at, at, noted_at, whole, meter, key, tenant_key, dimensions, value, seen)
        VALUES (event.at, event.at, moment, (event.at < remapped_at) IS TRUE, event.meter, event.key, NULL,
                event.dimensions, CASE WHEN may_be_copy THEN event.value ELSE 0 END, event.value);
    END IF;
END
$function$;
