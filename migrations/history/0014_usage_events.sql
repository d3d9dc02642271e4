-- +goose Up

-- The events that were recorded with an id, so that each counts once, however often it is sent. weir.record_events()
-- writes them beside their usage. Nobody else may: an id without usage would keep that event from ever being counted.
CREATE TABLE weir.usage_events (
    source   text COLLATE "C" NOT NULL,                      -- who gives the ids
    event_id text COLLATE "C" NOT NULL,
    content  bigint NOT NULL,                                -- a hash: another event under the same id is an error
    at       timestamptz NOT NULL,                           -- when it happened or was recorded, whichever is later

    CONSTRAINT usage_events_pkey PRIMARY KEY (source, event_id),
    CONSTRAINT usage_events_source_has_up_to_255_bytes CHECK (octet_length(source) <= 255),
    CONSTRAINT usage_events_event_id_has_1_to_255_bytes CHECK (octet_length(event_id) BETWEEN 1 AND 255)
);
CREATE INDEX usage_events_at_idx ON weir.usage_events (at);

-- How far back weir.usage_events is complete. An event that happened earlier may have been recorded and forgotten, so
-- it is refused if it has an id.
CREATE TABLE weir.usage_memory (
    one   boolean PRIMARY KEY DEFAULT true,
    since timestamptz NOT NULL DEFAULT '-infinity',

    CONSTRAINT usage_memory_one_check CHECK (one)
);
INSERT INTO weir.usage_memory DEFAULT VALUES;

-- +goose StatementBegin
-- Records events, each an object with the columns of weir.usage, its number n, and perhaps an event_id and its source.
-- It returns those that it didn't record, and why: 'existing', 'different' (another event has this id), or 'forgotten'
-- (it happened so long ago that weir can't tell whether it is recorded).
--
-- If another transaction is recording one of these events, this one waits until it has ended.
CREATE FUNCTION weir.record_events(events jsonb) RETURNS TABLE (n integer, reason text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
#variable_conflict use_column
DECLARE
    complete timestamptz;
    rest     record;
BEGIN
    IF current_setting('transaction_isolation') = 'read committed' THEN
        SELECT since INTO STRICT complete FROM weir.usage_memory;
    ELSE
        SELECT since INTO STRICT complete FROM weir.usage_memory FOR SHARE; -- fails if it has changed since the snapshot
    END IF;

    WITH given AS MATERIALIZED (
        SELECT *, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0) AS content,
               row_number() OVER (PARTITION BY source, event_id ORDER BY n) = 1 AS first
          FROM (SELECT n, coalesce(source, '') AS source, event_id, tenant_key, meter, coalesce(value, 1) AS value, at,
                       coalesce(dimensions, '{}') AS dimensions, key
                  FROM jsonb_to_recordset(events) AS e (
                       n integer, source text, event_id text, tenant_key text, meter text, value numeric, at timestamptz, dimensions jsonb, key text)) e
    ), added AS (
        INSERT INTO weir.usage_events (source, event_id, content, at)
        SELECT source, event_id, content, greatest(at, now())
          FROM given
         WHERE event_id IS NOT NULL
           AND first
           AND (at >= complete) IS NOT FALSE
         ORDER BY source, event_id -- so that two calls with the same events don't wait for each other
            ON CONFLICT DO NOTHING
     RETURNING source, event_id
    ), judged AS MATERIALIZED (
        SELECT g.*, g.event_id IS NULL OR g.first AND a.event_id IS NOT NULL AS fresh
          FROM given g
          LEFT JOIN added a USING (source, event_id)
    ), recorded AS (
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, meter, value, coalesce(at, now()), dimensions, key
          FROM judged
         WHERE fresh
    )
    SELECT array_agg(n) AS n, array_agg(source) AS source, array_agg(event_id) AS event_id, array_agg(content) AS content, array_agg(at) AS at
      INTO rest
      FROM judged
     WHERE NOT fresh;

    -- This statement sees what the first one has waited for.
    IF rest.n IS NOT NULL THEN
        RETURN QUERY
        SELECT r.n, CASE WHEN e.content = r.content THEN 'existing' WHEN e.content IS NOT NULL THEN 'different' ELSE 'forgotten' END
          FROM unnest(rest.n, rest.source, rest.event_id, rest.content, rest.at) r (n, source, event_id, content, at)
          LEFT JOIN weir.usage_events e USING (source, event_id)
         ORDER BY r.n;
    END IF;
    IF complete <> (SELECT since FROM weir.usage_memory) THEN
        RAISE EXCEPTION 'weir.usage_events: old events were forgotten meanwhile'
            USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
    END IF;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Records usage, once for each source and event_id, and returns whether it did: false if the same event is recorded
-- already.
CREATE FUNCTION weir.record_usage(tenant_key text, meter text, value numeric DEFAULT 1, event_id text DEFAULT NULL, at timestamptz DEFAULT NULL,
                                  dimensions jsonb DEFAULT '{}', key text DEFAULT NULL, source text DEFAULT '')
RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    refused text;
BEGIN
    SELECT r.reason INTO refused
      FROM weir.record_events(jsonb_build_array(jsonb_build_object('n', 0, 'source', source, 'event_id', event_id, 'tenant_key', tenant_key,
               'meter', meter, 'value', value, 'at', at, 'dimensions', dimensions, 'key', key))) r;
    IF refused = 'different' THEN
        RAISE EXCEPTION 'weir.record_usage: event % is recorded with other content', to_json(event_id)
            USING ERRCODE = 'WE001', HINT = 'Another event needs an event_id of its own: send the difference as a correction.';
    ELSIF refused = 'forgotten' THEN
        RAISE EXCEPTION 'weir.record_usage: event % happened at %, too long ago to tell whether it is recorded', to_json(event_id), at
            USING ERRCODE = 'WE002', HINT = 'If it isn''t, record it without an event_id. usage.dedupe_window says how long weir remembers events.';
    END IF;
    RETURN refused IS NULL;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM PUBLIC;
