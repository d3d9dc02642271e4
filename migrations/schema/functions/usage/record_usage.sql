-- Records usage, once for each source and event_id, and returns whether it did: false if the same event is recorded
-- already. An old event that is set aside for a person counts as recorded.
--
-- It records a new event itself, in the same way as weir.record_events(), whose statement for a batch costs more to set
-- up than one event does. That function judges all other events.
CREATE OR REPLACE FUNCTION weir.record_usage(tenant_key text, meter text, value numeric DEFAULT 1, event_id text DEFAULT NULL::text, at timestamp with time zone DEFAULT NULL::timestamp with time zone, dimensions jsonb DEFAULT '{}'::jsonb, key text DEFAULT NULL::text, source text DEFAULT ''::text)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    recent  boolean := true;
    added   tid;
    refused text;
BEGIN
    value := round(value, least(scale(value), 20));
    dimensions := coalesce(nullif(dimensions, 'null'), '{}');
    IF event_id IS NOT NULL AND at IS NOT NULL THEN
        SELECT record_usage.at >= m.since INTO STRICT recent FROM weir.usage_memory m;
    END IF;
    IF event_id IS NOT NULL AND recent THEN
        INSERT INTO weir.usage_events (source, event_id, content, at, negative)
        VALUES (coalesce(source, ''), event_id,
                -- The caller's collation must not change the hash.
                hash_record_extended(ROW (tenant_key COLLATE "C", meter COLLATE "C", coalesce(value, 1), at, dimensions, key COLLATE "C"), 0),
                CASE WHEN at IS NULL THEN 'infinity' ELSE greatest(at, now()) END, (value < 0) IS TRUE)
            ON CONFLICT DO NOTHING
        RETURNING ctid INTO added;
    END IF;
    IF added IS NOT NULL AND extract(epoch FROM at) * 1e6 < nullif(pg_sequence_last_value('weir.usage_memory_since'), 1) THEN
        DELETE FROM weir.usage_events WHERE ctid = added; -- retention may just have removed this id
    ELSIF added IS NOT NULL OR event_id IS NULL THEN
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        VALUES (tenant_key, meter, value, coalesce(at, now()), dimensions, key);
        RETURN true;
    END IF;

    SELECT r.reason INTO refused
      FROM weir.record_events(jsonb_build_array(jsonb_build_object('n', 0, 'source', source, 'event_id', event_id, 'tenant_key', tenant_key,
               'meter', meter, 'value', value, 'at', at, 'dimensions', dimensions, 'key', key))) r;
    IF refused = 'different' THEN
        RAISE EXCEPTION 'weir.record_usage: event % is recorded with other content or another time', to_json(event_id)
            USING ERRCODE = 'WE001', HINT = 'The first version counts. If this is a repeat, drop it: a new event_id would count it twice. '
                                            'If it is a correction, record only the difference as a new event.';
    END IF;
    RETURN refused IS NULL;
END
$function$;
