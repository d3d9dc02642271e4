-- +goose Up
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
    lane   text;
    unfit  record;
    second bigint := extract(epoch FROM now());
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
            AND CASE jsonb_typeof(i.payload -> 'timestamp')
                WHEN 'number' THEN length(i.payload ->> 'timestamp') = 10 -- so it is whole
                 AND (i.payload -> 'timestamp')::numeric BETWEEN second - 34 * 86400 AND second + 86400
                ELSE (i.payload ->> 'timestamp') COLLATE "C" BETWEEN oldest AND newest
                 AND (i.payload ->> 'timestamp') COLLATE "C" ~ '^[0-9]{4}-'
                     '(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
                     'T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]+)?(?:Z|\+00:00)$' END
            AND NOT i.payload ?| '{dimensions,cancel,original}') IS NOT TRUE;
    IF lanes IS NULL THEN
        RETURN NULL;
    END IF;

    FOREACH lane IN ARRAY lanes LOOP
        IF NOT coalesce((SELECT r.lanes -> lane ->> 'type' = 'stripe' FROM weir.relays r
                          WHERE r.lanes ? lane ORDER BY r.seen_at DESC LIMIT 1), lane = 'stripe') THEN
            lanes := array_remove(lanes, lane);
        END IF;
    END LOOP;
    SELECT i.subject_ref, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
      INTO unfit
      FROM inserted i
     WHERE i.exporter = ANY (lanes)
       AND i.quarantine_reason IS NULL
       AND weir.payload_problem(i.subject_kind, i.payload, now()) IS NOT NULL
     LIMIT 1;
    IF NOT FOUND THEN
        RETURN NULL; -- an UPDATE is dear even if it finds nothing
    ELSIF current_setting('weir.unfit', true) = 'refuse' THEN
        RAISE EXCEPTION 'weir.outbox: payload of %: %', left(unfit.subject_ref, 100), substr(unfit.problem, strpos(unfit.problem, ': ') + 2)
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                  DETAIL = 'The relay would quarantine it as ' || split_part(unfit.problem, ': ', 1) || '.',
                  HINT = 'Correct the payload where it is made. Nothing was enqueued.';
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
