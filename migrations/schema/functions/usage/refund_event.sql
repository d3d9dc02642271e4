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
        RAISE EXCEPTION 'weir.refund_event: event % has not added % to a sum or count', to_json(id), amount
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
    RETURN true;
END
$function$;
