-- Raises WE001, for a new row that has the identity of an existing item but a different payload. payload.RepeatAdvice
-- in Go has the same hints.
CREATE OR REPLACE FUNCTION weir.refuse_changed_repeat(item bigint, subject_ref text, stored jsonb, given jsonb)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    keys text[] := ARRAY(SELECT key
                           FROM jsonb_object_keys(stored || given) key
                          WHERE stored -> key IS DISTINCT FROM given -> key
                          ORDER BY key COLLATE "C");
BEGIN
    RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload: it differs in %',
                    item, subject_ref, left(array_to_string(keys, ', '), 200)
        USING ERRCODE = 'WE001',
              HINT = CASE WHEN 'timestamp' = ANY (keys)
                          THEN 'Send the event''s own time instead of now(), so that a repeat has the same payload. '
                               'Keep the subject_ref: with a new one, the event is billed twice. Use a new subject_ref only for a new event.'
                          WHEN 'value' = ANY (keys)
                          THEN 'weir keeps the first value. To correct it, enqueue only the difference, under a new subject_ref '
                               'that stays the same if you retry.'
                          ELSE 'When you enqueue an event again, give it the same payload as the first time. Use a new '
                               'subject_ref only for a new event, or this event is sent twice.' END;
END
$function$;
