-- +goose NO TRANSACTION
-- +goose Up

-- Whoever looks at all items begins behind 0. A role that may insert every column could put one before that, where nobody looks.
-- +goose StatementBegin
ALTER TABLE weir.outbox
    DROP CONSTRAINT IF EXISTS outbox_id_check,
    ADD CONSTRAINT outbox_id_check CHECK (id > 0) NOT VALID;
-- +goose StatementEnd
-- +goose StatementBegin
-- Where somebody has done it, the row stays as it is, and the check holds for others.
DO $$
BEGIN
    IF NOT EXISTS (SELECT FROM weir.outbox WHERE id <= 0) THEN
        ALTER TABLE weir.outbox VALIDATE CONSTRAINT outbox_id_check;
    END IF;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Why Stripe could never take an item with this payload, if it is enqueued now; NULL where it may, or where its producer holds
-- it back itself.
CREATE OR REPLACE FUNCTION weir.payload_problem(subject_kind text, payload jsonb, now timestamptz) RETURNS text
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
CREATE OR REPLACE FUNCTION weir.vet() RETURNS trigger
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
            AND jsonb_typeof(i.payload -> 'customer') = 'string'
            AND jsonb_typeof(i.payload -> 'meter') = 'string'
            AND (i.payload ->> 'value') COLLATE "C" ~ '^(?:0|[1-9][0-9]*)(?:\.[0-9]+)?$'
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
