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
                               'Keep the subject_ref: with a new one, the event is billed twice. Only another event gets another.'
                          WHEN 'value' = ANY (keys)
                          THEN 'The first value counts. To correct it, enqueue only the difference, with a subject_ref of '
                               'its own that is the same in each retry.'
                          ELSE 'A repeat must have the payload that its event first had. Only another event gets another '
                               'subject_ref: with a new one, this one is sent twice.' END;
END
$function$;
