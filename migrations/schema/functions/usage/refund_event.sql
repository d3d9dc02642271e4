-- Takes back an event of a sum or count, or a part of it, by a negative row with the event's time and dimensions. It
-- returns false, and changes nothing, if the event has a refund already. The row comes from the event, so a role that may
-- call this still can't record any other usage.
--
-- The refund has an id of its own, which makes a second call wait for the first. weir remembers that id for at least as
-- long as the event's. Its content follows the rule of weir.record_usage, by which a tenant's move and an export find it.
CREATE OR REPLACE FUNCTION weir.refund_event(event_source text, id text, amount numeric)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET jit TO 'off'
AS $function$
DECLARE
    event      weir.usage;
    billed     numeric;
    remembered timestamptz;
BEGIN
    SELECT at INTO remembered FROM weir.usage_events WHERE source = event_source COLLATE "C" AND event_id = id COLLATE "C";
    SELECT * INTO event FROM weir.recorded_event(event_source, id);
    IF NOT FOUND THEN
        RAISE EXCEPTION 'weir.refund_event: weir has no row of event %', to_json(id) USING ERRCODE = 'no_data_found';
    END IF;
    SELECT CASE WHEN aggregate = 'sum' THEN event.value
                WHEN aggregate = 'count' AND (event.value < 0) IS NOT TRUE AND amount = 1 THEN 1 END
      INTO billed
      FROM weir.meters
     WHERE meter = event.meter AND valid_from <= event.at
     ORDER BY valid_from DESC
     LIMIT 1;
    IF (amount > 0 AND amount <= billed AND scale(amount) <= 20) IS NOT TRUE THEN
        RAISE EXCEPTION 'weir.refund_event: event % can''t be refunded by %: its meter must be a sum or count, and the '
                        'amount must be more than 0 and at most what the event added', to_json(id), amount
            USING ERRCODE = 'invalid_parameter_value';
    END IF;

    INSERT INTO weir.usage_events (source, event_id, content, at, negative)
    VALUES (weir.refund_source(event_source), id,
            hash_record_extended(ROW (event.tenant_key, event.meter, -amount, CASE WHEN isfinite(remembered) THEN event.at END,
                                      event.dimensions, event.key), 0),
            greatest(remembered, now()), true)
        ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
    VALUES (event.tenant_key, event.meter, -amount, event.at, event.dimensions, event.key);

    -- A person has confirmed this amount, so it needn't wait for one if it exceeds max_value. weir.hold_large_events lets
    -- it pass as the correction of a large event that is billed.
    INSERT INTO weir.waiting_usage (source, meter, reason, usage, data)
    SELECT '', event.meter, 'max_value_billed', jsonb_build_object('value', amount, 'at', event.at), place
      FROM jsonb_build_object('tenant_key', event.tenant_key, 'at', event.at, 'dimensions', event.dimensions, 'key', event.key) place
     WHERE amount > (SELECT max_value FROM weir.meters WHERE meter = event.meter ORDER BY valid_from DESC LIMIT 1)
       AND NOT EXISTS (SELECT FROM weir.waiting_usage w
                        WHERE w.data = place AND w.meter = event.meter AND w.reason = 'max_value_billed'
                          AND w.usage -> 'value' = to_jsonb(amount));
    RETURN true;
END
$function$;
