-- Records events, each an object with the columns of weir.usage, its number n, and perhaps an event_id and its source.
-- It returns those that it didn't record, and why: 'existing', 'different' (another event has this id), or 'forgotten'
-- (it happened so long ago that weir can't tell whether it is recorded).
--
-- A missing value is 1, and null stays NULL. The two have the same content: earlier releases recorded NULL as 1, and the
-- repeat of such an event must not fail.
--
-- An event without a time is remembered for ever: if it comes again after a year, nothing else tells that it isn't new.
--
-- Retention moves the limit of age before it removes an id, and the limit is read again after an id is added. So an id
-- that was free only because it has just been removed never counts.
--
-- If another transaction is recording one of these events, this one waits until it has ended.
CREATE OR REPLACE FUNCTION weir.record_events(events jsonb)
 RETURNS TABLE(n integer, reason text)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    complete timestamptz;
    rest     record;
BEGIN
    SELECT since INTO STRICT complete FROM weir.usage_memory;

    WITH given AS MATERIALIZED (
        SELECT *, hash_record_extended(ROW (tenant_key, meter, coalesce(value, 1), at, dimensions, key), 0) AS content,
               row_number() OVER (PARTITION BY source, event_id ORDER BY n) = 1 AS first
          FROM (SELECT n, coalesce(source, '') AS source, event_id, tenant_key, meter,
                       CASE WHEN whole ? 'value' THEN round(value, least(scale(value), 20)) ELSE 1 END AS value,
                       at, coalesce(dimensions, '{}') AS dimensions, key
                  FROM ROWS FROM (jsonb_array_elements(events), jsonb_to_recordset(events) AS (
                       n integer, source text, event_id text, tenant_key text, meter text, value numeric, at timestamptz, dimensions jsonb, key text))
                       e (whole)) e
    ), added AS (
        INSERT INTO weir.usage_events (source, event_id, content, at, negative)
        SELECT source, event_id, content, CASE WHEN at IS NULL THEN 'infinity' ELSE greatest(at, now()) END, (value < 0) IS TRUE
          FROM given
         WHERE event_id IS NOT NULL
           AND first
           AND (at >= complete) IS NOT FALSE
         ORDER BY source, event_id -- so that two calls with the same events don't wait for each other
            ON CONFLICT DO NOTHING
     RETURNING source, event_id, ctid AS place, pg_sequence_last_value('weir.usage_memory_since') AS since
    ), judged AS MATERIALIZED (
        SELECT g.*, CASE WHEN g.first THEN a.place END AS place,
               g.event_id IS NULL
               OR g.first AND a.event_id IS NOT NULL AND (extract(epoch FROM g.at) * 1e6 >= nullif(a.since, 1)) IS NOT FALSE AS fresh
          FROM given g
          LEFT JOIN added a USING (source, event_id)
    ), recorded AS (
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, meter, value, coalesce(at, now()), dimensions, key
          FROM judged
         WHERE fresh
         ORDER BY n -- of two last values with one time, the later holds
    )
    SELECT array_agg(n) AS n, array_agg(source) AS source, array_agg(event_id) AS event_id, array_agg(content) AS content,
           array_agg((value < 0) IS TRUE) AS negative, array_agg(place) FILTER (WHERE place IS NOT NULL) AS too_old
      INTO rest
      FROM judged
     WHERE NOT fresh;

    IF rest.too_old IS NOT NULL THEN
        DELETE FROM weir.usage_events WHERE ctid = ANY (rest.too_old);
    END IF;
    -- This statement sees what the first one has waited for.
    IF rest.n IS NOT NULL THEN
        RETURN QUERY
        SELECT r.n, CASE WHEN e.content IS NULL THEN 'forgotten'
                         WHEN e.content <> r.content OR e.negative <> r.negative THEN 'different' ELSE 'existing' END
          FROM unnest(rest.n, rest.source, rest.event_id, rest.content, rest.negative) r (n, source, event_id, content, negative)
          LEFT JOIN weir.usage_events e USING (source, event_id)
         ORDER BY r.n;
    END IF;
END
$function$;
