-- Whether a row of weir.outbox is an event that the application has written for the provider's meter which m bills.
CREATE OR REPLACE FUNCTION weir.is_own_event(subject_kind text, subject_ref text, exporter text, mode text, payload jsonb, m weir.meters)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT subject_kind NOT IN ('window', 'window_copy', 'carry', 'adjustment') AND strpos(subject_ref, '~') = 0
   AND exporter = m.exporter AND mode = m.mode
   AND CASE WHEN m.payload ? 'feature' THEN payload ->> 'feature' = m.payload ->> 'feature'
            ELSE payload ->> 'meter' = coalesce(m.payload ->> 'meter', m.meter) END
   AND payload ->> 'value' ~ '^(?=.*[1-9])[0-9]{1,30}([.][0-9]{1,30})?$'
$function$;
