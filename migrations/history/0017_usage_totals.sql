-- +goose Up

-- What is counted in each hour, also in the one that is running. A maximum and a number of unique things belong to a
-- whole billing period: weir.windows has them.
CREATE VIEW weir.usage_hourly AS
SELECT tenant_key, meter, dimensions::jsonb AS dimensions, date_bin('1 hour', from_at, '2000-01-01Z') AS hour,
       sum(rows)::bigint AS rows,
       CASE aggregate WHEN 'last' THEN (array_agg(total ORDER BY last_at DESC))[1] ELSE sum(total) END AS total
  FROM weir.windows
 WHERE aggregate IN ('sum', 'count', 'last')
 GROUP BY tenant_key, meter, windows.dimensions, aggregate, hour;

-- +goose StatementBegin
-- Records events, each an object with the columns of weir.usage, its number n, and perhaps an event_id and its source.
-- It returns those that it didn't record, and why: 'existing', 'different' (another event has this id), or 'forgotten'
-- (it happened so long ago that weir can't tell whether it is recorded).
--
-- An event without a time is remembered for ever: if it comes again after a year, nothing else tells that it isn't new.
--
-- If another transaction is recording one of these events, this one waits until it has ended.
CREATE OR REPLACE FUNCTION weir.record_events(events jsonb) RETURNS TABLE (n integer, reason text)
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
        SELECT source, event_id, content, CASE WHEN at IS NULL THEN 'infinity' ELSE greatest(at, now()) END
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
