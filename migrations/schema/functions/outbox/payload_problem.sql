-- Returns why Stripe could never accept an item with this payload, or NULL if it might. It also returns NULL if the
-- payload itself asks to hold the item back, with attribution or original_state. A date that is too old or too far
-- ahead is left to the relay, since such usage is still owed.
CREATE OR REPLACE FUNCTION weir.payload_problem(subject_kind text, payload jsonb)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE PARALLEL SAFE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    problem text;
BEGIN
    IF payload -> 'attribution' = '"unresolved"' OR coalesce(payload ->> 'original_state', 'billed') <> 'billed' THEN
        RETURN NULL;
    END IF;
    problem := weir.text_problem(payload, CASE WHEN payload ->> 'meter' IS NULL AND payload ->> 'feature' IS NOT NULL THEN 'feature' ELSE 'meter' END);
    IF problem IS NOT NULL THEN
        RETURN problem;
    ELSIF subject_kind = 'adjustment' THEN
        RETURN coalesce(weir.text_problem(payload, 'cancel'),
                        CASE WHEN payload ->> 'received_at' IS NOT NULL THEN (weir.read_time(payload, 'received_at')).problem END);
    ELSIF payload ->> 'cancel' IS NOT NULL THEN
        RETURN format('payload_invalid: cancel is only for items of subject_kind adjustment, but this item has the subject_kind %s', subject_kind);
    END IF;
    problem := coalesce(weir.text_problem(payload, 'customer'), weir.value_problem(payload));
    IF problem IS NOT NULL THEN
        RETURN problem;
    END IF;
    problem := (weir.read_time(payload, 'timestamp')).problem;
    IF problem IS NOT NULL THEN
        RETURN problem;
    ELSIF payload ->> 'dimensions' IS NOT NULL THEN
        IF jsonb_typeof(payload -> 'dimensions') <> 'object'
           OR EXISTS (SELECT FROM jsonb_each(payload -> 'dimensions') d WHERE jsonb_typeof(d.value) <> 'string') THEN
            RETURN 'dimensions_invalid: dimensions is not an object of strings';
        ELSIF (SELECT count(*) FROM jsonb_object_keys(payload -> 'dimensions')) > 50 THEN
            RETURN format('dimensions_invalid: dimensions has %s keys, at most 50 fit', (SELECT count(*) FROM jsonb_object_keys(payload -> 'dimensions')));
        ELSIF EXISTS (SELECT FROM jsonb_object_keys(payload -> 'dimensions') key WHERE key COLLATE "C" !~ '^[A-Za-z0-9_.-]+$' OR length(key) > 100) THEN
            RETURN 'dimensions_invalid: dimensions has a key that isn''t 1 to 100 letters, digits, _, - or .';
        ELSIF EXISTS (SELECT FROM jsonb_each_text(payload -> 'dimensions') d WHERE NOT weir.short(d.value)) THEN
            RETURN 'dimensions_invalid: dimensions has a value that isn''t 1 to 100 printable characters';
        END IF;
    END IF;
    IF payload ->> 'original' IS NOT NULL THEN
        problem := weir.text_problem(payload, 'original');
    END IF;
    RETURN problem;
END
$function$;
