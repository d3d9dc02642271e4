-- Records a batch of the file with a name, given as one array for each column. It returns the events that it didn't
-- record, by their place from 1, with the reasons of weir.record_events().
--
-- With backfill, a person says that events which are too old to be recognised are new.
--
-- run is the number of this import, or NULL if the batch has only events with ids of their own. seen is the highest
-- event_id of the name that the caller has compared the file with. It is the fence: of two imports that have seen the
-- same, only the first to write goes on. spans are the event_ids that note the times of the file. Their content is the
-- transaction of the first batch, by which its rows are found.
CREATE OR REPLACE FUNCTION weir.import_events(name text, run text, seen text, spans text[], backfill boolean, sources text[], ids text[], tenants text[], meters text[], amounts numeric[], times timestamp with time zone[], dimension_sets jsonb[], keys text[])
 RETURNS TABLE(n integer, reason text)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    own      CONSTANT text := 'import/' || name;
    outlasts CONSTANT interval := '9600 hours'; -- how much longer a name is remembered than its events
    complete timestamptz;
    latest   timestamptz;
    stored   boolean := false;
    highest  text COLLATE "C";
    places   integer[]; -- of the events that aren't recorded
    contents bigint[];
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'weir.import_events: the isolation level must be read committed';
    END IF;
    SELECT since INTO STRICT complete FROM weir.usage_memory;

    IF EXISTS (SELECT FROM unnest(amounts) a WHERE scale(a) > 20) THEN
        amounts := ARRAY(SELECT round(a, least(scale(a), 20)) FROM unnest(amounts) a);
    END IF;

    IF run IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended('weir.' || own, 0));
        SELECT max(event_id) INTO highest FROM weir.usage_events WHERE source = own AND event_id < ':';
        IF highest > seen AND NOT starts_with(highest, run) THEN
            RAISE EXCEPTION 'another import of % has recorded events meanwhile: wait until it has ended, and import again', to_json(name)
                USING ERRCODE = 'object_in_use';
        END IF;
    END IF;

    INSERT INTO weir.usage_events (source, event_id, content, at)
    SELECT own, unnest(spans), pg_current_xact_id()::text::bigint, now() + outlasts
        ON CONFLICT DO NOTHING;

    -- Most batches have only new events, and plain inserts store those in half the time.
    IF complete <= ALL (times) OR backfill THEN
        BEGIN
            WITH given AS MATERIALIZED (
                SELECT unnest(sources) AS source, unnest(ids) AS event_id, unnest(tenants) AS tenant_key, unnest(meters) AS meter,
                       unnest(amounts) AS value, unnest(times) AS at, unnest(dimension_sets) AS dimensions, unnest(keys) AS key
            ), recorded AS (
                INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
                SELECT tenant_key, meter, value, at, dimensions, key
                  FROM given
            )
            INSERT INTO weir.usage_events (source, event_id, content, at, negative)
            SELECT source, event_id, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0), greatest(at, now()), value < 0
              FROM given
             ORDER BY source, event_id;
            stored := true;
        EXCEPTION WHEN unique_violation THEN
            NULL;
        END;
    END IF;

    IF NOT stored THEN
        WITH given AS MATERIALIZED (
            SELECT *, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0) AS content,
                   row_number() OVER (PARTITION BY source, event_id ORDER BY n) = 1 AS first
              FROM unnest(sources, ids, tenants, meters, amounts, times, dimension_sets, keys)
                   WITH ORDINALITY AS e (source, event_id, tenant_key, meter, value, at, dimensions, key, n)
        ), added AS (
            INSERT INTO weir.usage_events (source, event_id, content, at, negative)
            SELECT source, event_id, content, greatest(at, now()), value < 0
              FROM given
             WHERE first
               AND (at >= complete OR backfill)
             ORDER BY source, event_id -- so that two calls with the same events don't wait for each other
                ON CONFLICT DO NOTHING
         RETURNING source, event_id
        ), judged AS MATERIALIZED (
            SELECT g.*, g.first AND a.event_id IS NOT NULL AS fresh
              FROM given g
              LEFT JOIN added a USING (source, event_id)
        ), recorded AS (
            INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT tenant_key, meter, value, at, dimensions, key
              FROM judged
             WHERE fresh ORDER BY n -- of two levels with one time, the later holds
        )
        SELECT array_agg(n::integer), array_agg(content)
          INTO places, contents
          FROM judged
         WHERE NOT fresh;
    END IF;

    -- This statement sees what the first one has waited for.
    IF places IS NOT NULL THEN
        RETURN QUERY
        SELECT r.n, CASE WHEN e.content IS NULL THEN 'forgotten'
                         WHEN e.content <> r.content OR e.negative <> (g.value < 0) THEN 'different' ELSE 'existing' END
          FROM unnest(places, contents) r (n, content)
          JOIN unnest(sources, ids, amounts) WITH ORDINALITY g (source, event_id, value, n) ON g.n = r.n
          LEFT JOIN weir.usage_events e ON (e.source, e.event_id) = (g.source, g.event_id)
         ORDER BY r.n;
    END IF;
    SELECT since INTO STRICT latest FROM weir.usage_memory;
    IF latest <> complete AND latest > ANY (times) THEN -- one of the ids may have been free only because it was removed
        RAISE EXCEPTION 'weir.usage_events: the ids of old events were removed during this transaction, so weir can''t check '
                        'for repeats'
            USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
    END IF;
END
$function$;
