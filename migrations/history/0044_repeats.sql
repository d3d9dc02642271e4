-- +goose Up

-- +goose StatementBegin
-- Records usage, once for each source and event_id, and returns whether it did: false if the same event is recorded
-- already.
CREATE OR REPLACE FUNCTION weir.record_usage(tenant_key text, meter text, value numeric DEFAULT 1, event_id text DEFAULT NULL, at timestamptz DEFAULT NULL,
                                  dimensions jsonb DEFAULT '{}', key text DEFAULT NULL, source text DEFAULT '')
RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    refused text;
BEGIN
    SELECT r.reason INTO refused
      FROM weir.record_events(jsonb_build_array(jsonb_build_object('n', 0, 'source', source, 'event_id', event_id, 'tenant_key', tenant_key,
               'meter', meter, 'value', value, 'at', at, 'dimensions', dimensions, 'key', key))) r;
    IF refused = 'different' THEN
        RAISE EXCEPTION 'weir.record_usage: event % is recorded with other content or another time', to_json(event_id)
            USING ERRCODE = 'WE001', HINT = 'The first version counts. If this is a repeat, drop it: a new event_id would count it twice. '
                                            'If it is a correction, record only the difference as a new event.';
    ELSIF refused = 'forgotten' THEN
        RAISE EXCEPTION 'weir.record_usage: event % happened at %, too long ago to tell whether it is recorded', to_json(event_id), at
            USING ERRCODE = 'WE002', HINT = 'If it isn''t, record it without an event_id. usage.dedupe_window says how long weir remembers events.';
    END IF;
    RETURN refused IS NULL;
END
$$;
-- +goose StatementEnd
