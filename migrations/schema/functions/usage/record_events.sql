-- Records events, each an object with the columns of weir.usage, its number n, and perhaps an event_id and its source.
-- It returns those that it didn't record, and why: 'existing', or 'different' (another event has this id).
--
-- An event may have happened so long ago that weir would have forgotten its id. If it may be a repeat, it waits for a
-- person in weir.waiting_usage. It isn't returned, since a caller that recorded it in another way could bill it twice.
-- Its id is remembered for ever, so the question is asked once.
--
-- A missing value is 1, and null stays NULL. The two have the same content: earlier releases recorded NULL as 1, and the
-- repeat of such an event must not fail.
--
-- An event without a time is remembered for ever: if it comes again after a year, nothing else tells that it isn't new.
--
-- Retention moves the limit of age before it removes an id, and the limit is read again after an id is added. So an event
-- whose id was free only because it has just been removed is an old one too.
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
         ORDER BY source, event_id -- so that two calls with the same events don't wait for each other
            ON CONFLICT DO NOTHING
     RETURNING source, event_id, ctid AS place,
               greatest(complete, 'epoch'::timestamptz + nullif(pg_sequence_last_value('weir.usage_memory_since'), 1) * interval '1 us') AS since
    ), judged AS MATERIALIZED (
        SELECT g.*, a.place,
               CASE WHEN g.event_id IS NULL THEN 'fresh'
                    WHEN NOT g.first OR a.event_id IS NULL THEN 'known'
                    WHEN (g.at < a.since) IS NOT TRUE THEN 'fresh'
                    WHEN weir.may_be_repeat(weir.new_reading(meter, NULL, coalesce(key, ''), tenant_key, at, dimensions, value), a.since)
                    THEN 'doubted' ELSE 'fresh' END AS verdict
          FROM given g
          LEFT JOIN added a USING (source, event_id)
    ), recorded AS (
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, meter, value, coalesce(at, now()), dimensions, key
          FROM judged
         WHERE verdict = 'fresh'
         ORDER BY n -- of two last values with one time, the later holds
    )
    SELECT array_agg(n) FILTER (WHERE verdict = 'known') AS n,
           array_agg(source) FILTER (WHERE verdict = 'known') AS source,
           array_agg(event_id) FILTER (WHERE verdict = 'known') AS event_id,
           array_agg(content) FILTER (WHERE verdict = 'known') AS content,
           array_agg((value < 0) IS TRUE) FILTER (WHERE verdict = 'known') AS negative,
           array_agg(place) FILTER (WHERE verdict = 'doubted') AS places,
           array_agg(jsonb_build_object('source', source, 'event_id', event_id, 'tenant_key', tenant_key, 'meter', meter, 'value', value,
                                        'at', at, 'dimensions', dimensions, 'key', key) ORDER BY n) FILTER (WHERE verdict = 'doubted') AS doubted
      INTO rest
      FROM judged
     WHERE verdict <> 'fresh';

    IF rest.doubted IS NOT NULL THEN
        UPDATE weir.usage_events SET at = 'infinity' WHERE ctid = ANY (rest.places);
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, data)
        SELECT '', e.meter, 'forgotten',
               jsonb_build_object('kind', m.aggregate, 'tenant_key', e.tenant_key, 'at', e.at,
                                  'value', CASE WHEN m.aggregate IS DISTINCT FROM 'count' THEN e.value WHEN e.value < 0 THEN -1 ELSE 1 END),
               event
          FROM unnest(rest.doubted) event
         CROSS JOIN jsonb_to_record(event) AS e (tenant_key text, meter text, value numeric, at timestamptz)
          LEFT JOIN LATERAL (SELECT aggregate FROM weir.meters WHERE meter = e.meter AND valid_from <= e.at
                              ORDER BY valid_from DESC LIMIT 1) m ON true;
    END IF;
    -- This statement sees what the first one has waited for. An id that retention has removed since was recorded too.
    IF rest.n IS NOT NULL THEN
        RETURN QUERY
        SELECT r.n, CASE WHEN e.content <> r.content OR e.negative <> r.negative THEN 'different' ELSE 'existing' END
          FROM unnest(rest.n, rest.source, rest.event_id, rest.content, rest.negative) r (n, source, event_id, content, negative)
          LEFT JOIN weir.usage_events e USING (source, event_id)
         ORDER BY r.n;
    END IF;
END
$function$;
