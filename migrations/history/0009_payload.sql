-- +goose Up

-- People hold items back that are still pending, and so does the rule below: there is an edge for it.
DROP TRIGGER transition ON weir.deliveries;
CREATE TRIGGER transition AFTER UPDATE ON weir.deliveries FOR EACH ROW
    WHEN (NEW.from_state IS DISTINCT FROM OLD.state
          OR NEW.lease_token < OLD.lease_token
          OR NEW.id <> OLD.id
          OR NEW.exporter <> OLD.exporter
          OR OLD.state || '>' || NEW.state NOT IN (
             'pending>leased', 'leased>leased', 'leased>accepted', 'leased>pending', 'leased>uncertain',
             'leased>rejected', 'leased>quarantined', 'accepted>confirmed', 'uncertain>accepted',
             'uncertain>pending', 'uncertain>rejected', 'quarantined>pending', 'accepted>rejected',
             'rejected>rejected', 'quarantined>quarantined', 'pending>quarantined'))
    EXECUTE FUNCTION weir.refuse_transition();

-- Every preview is kept, whatever a person would do to the items.
ALTER TABLE weir.proofs DROP CONSTRAINT proofs_to_state_check,
    ADD CONSTRAINT proofs_to_state_check CHECK (to_state IN ('accepted', 'pending', 'rejected', 'quarantined'));

-- What a payload for Stripe must hold, as package exporter/stripe/payload has it, and in its words: "code: detail", NULL where
-- nothing is wrong. A table of cases is held against both.

-- +goose StatementBegin
-- The start of a JSON value, for an explanation.
CREATE FUNCTION weir.clip(value jsonb) RETURNS text
LANGUAGE sql IMMUTABLE PARALLEL SAFE SET search_path = pg_catalog, pg_temp RETURN
    regexp_replace(CASE WHEN length(value::text) <= 40 THEN value::text ELSE left(value::text, 39) || '…' END COLLATE "C",
                   '[\u0001-\u001f\u007f-\u00a0\u00ad\u0600-\u0605\u061c\u06dd\u070f\u0890\u0891\u08e2\u1680\u180e\u2000-\u200f\u2028-\u202f\u205f-\u206f\u3000\ufeff\ufff9-\ufffb\ufffd-\uffff]', ' ', 'g');
-- +goose StatementEnd

-- +goose StatementBegin
-- A field that is missing or empty, and which others may be meant for it.
CREATE FUNCTION weir.lacks(payload jsonb, field text, how text) RETURNS text
LANGUAGE sql IMMUTABLE PARALLEL SAFE SET search_path = pg_catalog, pg_temp RETURN
    format('no_%s: %s is %s: ', field, field, how) || CASE field
        WHEN 'customer' THEN 'need Stripe''s customer, as in cus_Q1'
        WHEN 'meter' THEN 'need the meter''s event_name, or a feature'
        WHEN 'value' THEN 'need a number, or a string that holds one'
        WHEN 'timestamp' THEN 'need when the usage happened, as in 2026-03-01T12:00:00Z'
        WHEN 'feature' THEN 'need its name, or a meter'
        WHEN 'cancel' THEN 'need the identifier of the event'
        ELSE 'need the identifier of the event, or no such field' END
    || coalesce('; is it meant by ' || (
        SELECT string_agg(key, ', ' ORDER BY key COLLATE "C")
          FROM (SELECT key FROM jsonb_object_keys(payload) key
                 WHERE key COLLATE "C" ~ '^[A-Za-z0-9_.-]+$'
                   AND length(key) <= 40
                   AND key NOT IN ('attribution', 'cancel', 'customer', 'dimensions', 'feature', 'meter', 'original',
                                   'original_state', 'period_start', 'received_at', 'timestamp', 'value')
                 ORDER BY key COLLATE "C"
                 LIMIT 3) other) || '?', '');
-- +goose StatementEnd

-- +goose StatementBegin
-- Whether a text is 1 to 100 printable characters without spaces around them. What was printable when this was written
-- stays so; the relay is stricter with characters that Unicode hasn't assigned.
CREATE FUNCTION weir.short(value text) RETURNS boolean
LANGUAGE sql IMMUTABLE PARALLEL SAFE SET search_path = pg_catalog, pg_temp RETURN
    length(value) BETWEEN 1 AND 100 AND value NOT LIKE ' %' AND value NOT LIKE '% '
    AND value COLLATE "C" !~ '[\u0001-\u001f\u007f-\u00a0\u00ad\u0600-\u0605\u061c\u06dd\u070f\u0890\u0891\u08e2\u1680\u180e\u2000-\u200f\u2028-\u202f\u205f-\u206f\u3000\ufeff\ufff9-\ufffb\ufffd-\uffff]';
-- +goose StatementEnd

-- +goose StatementBegin
CREATE FUNCTION weir.text_problem(payload jsonb, field text) RETURNS text
LANGUAGE sql IMMUTABLE PARALLEL SAFE SET search_path = pg_catalog, pg_temp RETURN
    CASE WHEN coalesce(jsonb_typeof(payload -> field), 'null') = 'null' THEN weir.lacks(payload, field, 'missing')
         WHEN jsonb_typeof(payload -> field) <> 'string' THEN
              format('%s_invalid: %s is not a string: %s', field, field, weir.clip(payload -> field))
         WHEN payload ->> field = '' THEN weir.lacks(payload, field, 'empty')
         WHEN NOT weir.short(payload ->> field) THEN
              format('%s_invalid: %s has spaces around it, control characters, or more than 100 characters', field, field) END;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE FUNCTION weir.value_problem(payload jsonb) RETURNS text
LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    literal  text := payload ->> 'value';
    number   numeric;
    too_long text := 'invalid_value: value has more than 15 digits or 12 decimals: ' || weir.clip(payload -> 'value') || ': round it';
BEGIN
    IF literal IS NULL THEN
        RETURN weir.lacks(payload, 'value', 'missing');
    ELSIF jsonb_typeof(payload -> 'value') NOT IN ('number', 'string')
          OR literal !~ '^-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?$' THEN
        RETURN 'invalid_value: value is not a number: ' || weir.clip(payload -> 'value');
    ELSIF length(literal) > 64 THEN
        RETURN too_long;
    ELSIF literal ~ '^[-0.]+(?:[eE]|$)' THEN
        RETURN NULL; -- zero, whatever its exponent
    ELSIF literal ~ '[eE][-+]?0*[1-9][0-9][0-9]' THEN
        RETURN too_long; -- and nothing to reckon with
    END IF;
    number := trim_scale(abs(literal::numeric));
    RETURN CASE WHEN scale(number) > 12 OR length(ltrim(replace(number::text, '.', ''), '0')) > 15 THEN too_long END;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- The field as Unix seconds, or what is wrong with it.
CREATE FUNCTION weir.read_time(payload jsonb, field text, OUT second numeric, OUT problem text)
LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    value jsonb := payload -> field;
    given text  := payload ->> field;
    part  text[];
BEGIN
    IF given IS NULL THEN
        problem := weir.lacks(payload, field, 'missing');
        RETURN;
    ELSIF jsonb_typeof(value) = 'number' AND given ~ '^-?[0-9]+$' AND length(given) < 20 AND given::numeric BETWEEN -9223372036854775808 AND 9223372036854775807 THEN
        second := given;
        IF second NOT BETWEEN 0 AND 253402300799 THEN
            problem := format('%s_invalid: %s %s is outside the years 1970 to 9999: write whole seconds, not milliseconds', field, field, given);
        END IF;
        RETURN;
    ELSIF jsonb_typeof(value) = 'string' THEN
        part := regexp_match(given, '^([0-9]{4})-([0-9]{2})-([0-9]{2})T([01][0-9]|2[0-3]):([0-5][0-9]):([0-5][0-9])(?:\.[0-9]+)?(?:Z|([-+])([01][0-9]|2[0-3]):([0-5][0-9]))$');
        IF part[1]::int > 0 AND part[2]::int BETWEEN 1 AND 12 AND part[3]::int > 0
           AND part[3]::int <= extract(day FROM make_date(part[1]::int, part[2]::int, 1) + interval '1 month - 1 day') THEN
            second := extract(epoch FROM make_timestamp(part[1]::int, part[2]::int, part[3]::int, part[4]::int, part[5]::int, part[6]::int))
                      - coalesce((part[7] || '1')::int * (part[8]::int * 3600 + part[9]::int * 60), 0);
            IF second >= 0 THEN
                RETURN;
            END IF;
        END IF;
        IF given ~ '^[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}(?::[0-9]{2}(?:\.[0-9]+)?)?$' THEN
            problem := format('%s_invalid: %s names no time zone: %s: end it in Z, or in an offset such as +01:00', field, field, weir.clip(value));
            RETURN;
        END IF;
    END IF;
    problem := format('%s_invalid: %s is neither RFC 3339, as in 2026-03-01T12:00:00Z, nor whole Unix seconds: %s', field, field, weir.clip(value));
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Why Stripe could never take an item with this payload, if it is enqueued now; NULL where it may, or where its producer holds
-- it back itself.
CREATE FUNCTION weir.payload_problem(subject_kind text, payload jsonb, now timestamptz) RETURNS text
LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    problem text;
    second  numeric;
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
        RETURN format('payload_invalid: cancel is for items of subject_kind adjustment, this one is of %s', subject_kind);
    END IF;
    problem := coalesce(weir.text_problem(payload, 'customer'), weir.value_problem(payload));
    IF problem IS NOT NULL THEN
        RETURN problem;
    END IF;
    SELECT t.problem, t.second INTO problem, second FROM weir.read_time(payload, 'timestamp') t;
    IF problem IS NOT NULL THEN
        RETURN problem;
    ELSIF payload ->> 'dimensions' IS NOT NULL THEN
        IF jsonb_typeof(payload -> 'dimensions') <> 'object'
           OR EXISTS (SELECT FROM jsonb_each(payload -> 'dimensions') d WHERE jsonb_typeof(d.value) <> 'string') THEN
            RETURN 'dimensions_invalid: dimensions is not an object of strings';
        ELSIF EXISTS (SELECT FROM jsonb_object_keys(payload -> 'dimensions') key WHERE key COLLATE "C" !~ '^[A-Za-z0-9_.-]+$' OR length(key) > 100) THEN
            RETURN 'dimensions_invalid: dimensions has a key that isn''t 1 to 100 letters, digits, _, - or .';
        ELSIF EXISTS (SELECT FROM jsonb_each_text(payload -> 'dimensions') d WHERE NOT weir.short(d.value)) THEN
            RETURN 'dimensions_invalid: dimensions has a value that isn''t 1 to 100 printable characters';
        END IF;
    END IF;
    IF payload ->> 'original' IS NOT NULL THEN
        problem := weir.text_problem(payload, 'original');
    END IF;
    RETURN coalesce(problem, CASE
        WHEN second < floor(extract(epoch FROM now - interval '35 days')) THEN
             format('timestamp_window: the usage of %s is more than 35 days old: Stripe refuses it',
                    to_char(to_timestamp(second) AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'))
        WHEN second > extract(epoch FROM now + interval '1 day 4 minutes') THEN
             format('timestamp_window: the usage of %s lies more than a day in the future',
                    to_char(to_timestamp(second) AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"')) END);
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- A payload that could never be sent is held at the door: the item is quarantined, in the words that the relay would use days
-- later. Who says SET weir.unfit = 'refuse', as weir.enqueue() does, gets an error instead, and nothing is enqueued.
--
-- It runs after weir.stage(), which comes first by name. Other lanes' payloads are free: which ones send to Stripe is told by
-- the relays, and before the first one, the lane stripe does.
CREATE FUNCTION weir.vet() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    lanes  text[];
    unfit  record;
    oldest text := to_char((now() - interval '34 days') AT TIME ZONE 'UTC', 'YYYY-MM-DD');
    newest text := to_char((now() + interval '1 day') AT TIME ZONE 'UTC', 'YYYY-MM-DD');
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.vet() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    -- Nearly all payloads are plain, and cost no more than this. Only the others are read by the rule.
    SELECT array_agg(DISTINCT i.exporter)
      INTO lanes
      FROM inserted i
     WHERE i.subject_kind = 'adjustment'
        OR (length(i.payload ->> 'customer') BETWEEN 1 AND 100
            AND length(i.payload ->> 'meter') BETWEEN 1 AND 100
            AND length(i.payload ->> 'value') <= 13
            AND (i.payload ->> 'customer') || (i.payload ->> 'meter') COLLATE "C" !~ '[^!-~]'
            AND (i.payload ->> 'value') COLLATE "C" ~ '^[0-9]+(?:\.[0-9]+)?$'
            AND (i.payload ->> 'timestamp') COLLATE "C" ~ '^[0-9]{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]Z$'
            AND (i.payload ->> 'timestamp') COLLATE "C" BETWEEN oldest AND newest
            AND NOT i.payload ?| '{dimensions,cancel,original}') IS NOT TRUE;
    IF lanes IS NULL THEN
        RETURN NULL;
    END IF;

    lanes := ARRAY(SELECT lane FROM unnest(lanes) lane
                    WHERE coalesce((SELECT r.lanes -> lane ->> 'type' = 'stripe' FROM weir.relays r
                                     WHERE r.lanes ? lane ORDER BY r.seen_at DESC LIMIT 1), lane = 'stripe'));
    IF current_setting('weir.unfit', true) = 'refuse' THEN
        SELECT i.subject_ref, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
          INTO unfit
          FROM inserted i
         WHERE i.exporter = ANY (lanes)
           AND i.quarantine_reason IS NULL
           AND weir.payload_problem(i.subject_kind, i.payload, now()) IS NOT NULL
         LIMIT 1;
        IF FOUND THEN
            RAISE EXCEPTION 'weir.outbox: payload of %: %', left(unfit.subject_ref, 100), substr(unfit.problem, strpos(unfit.problem, ': ') + 2)
                USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                      DETAIL = 'The relay would quarantine it as ' || split_part(unfit.problem, ': ', 1) || '.',
                      HINT = 'Correct the payload where it is made. Nothing was enqueued.';
        END IF;
        RETURN NULL;
    END IF;
    WITH unfit AS MATERIALIZED (
        SELECT i.id, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
          FROM inserted i
         WHERE i.exporter = ANY (lanes)
           AND i.quarantine_reason IS NULL
    )
    UPDATE weir.deliveries d
       SET state = 'quarantined',
           from_state = 'pending',
           quarantine_reason = split_part(u.problem, ': ', 1),
           last_error = left(u.problem, 300)
      FROM unfit u
     WHERE d.id = u.id
       AND d.state = 'pending'
       AND u.problem IS NOT NULL;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM PUBLIC;
CREATE TRIGGER vet AFTER INSERT ON weir.outbox
    REFERENCING NEW TABLE AS inserted FOR EACH STATEMENT EXECUTE FUNCTION weir.vet();

-- +goose StatementBegin
-- weir.stage() raises where the item is there with another payload, weir.vet() where it could never be sent.
CREATE OR REPLACE FUNCTION weir.enqueue(tenant_key text, subject_ref text, mode text, mapping_version text, payload jsonb,
                             subject_kind text DEFAULT 'usage', exporter text DEFAULT 'stripe',
                             destination_account text DEFAULT '', order_key text DEFAULT NULL, source text DEFAULT NULL,
                             traceparent text DEFAULT NULL, quarantine_reason text DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
#variable_conflict use_variable
DECLARE
    item   bigint;
    before text := coalesce(current_setting('weir.unfit', true), '');
BEGIN
    PERFORM set_config('weir.unfit', 'refuse', true); -- an error takes it back too
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
                             mapping_version, payload, order_key, source, traceparent, quarantine_reason)
    VALUES (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
            mapping_version, payload, order_key, source, traceparent, quarantine_reason)
    ON CONFLICT DO NOTHING
    RETURNING id INTO item;
    PERFORM set_config('weir.unfit', before, true);
    IF item IS NULL THEN
        SELECT o.id INTO STRICT item
          FROM weir.outbox o
         WHERE o.identity = weir.identity(tenant_key, subject_kind, subject_ref, exporter,
                                          destination_account, mode, mapping_version);
    END IF;
    RETURN item;
END
$$;
-- +goose StatementEnd
