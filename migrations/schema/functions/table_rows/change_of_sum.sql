-- Decides what the change of a summed event bills. A plain rise, as from 100 to 130, returns its 30 in to_bill. Any other
-- change returns to_measure, which a relay gives to weir.measure_change: a refund must go by what the row has cost, and
-- a trigger can't read that without conflicts. If both are NULL, the change bills nothing.
--
-- predates says that the row is older than its meter's settings, and drifting that those have changed or have a lookup.
CREATE OR REPLACE FUNCTION weir.change_of_sum(old weir.reading, new weir.reading, earlier_old weir.reading, earlier_new weir.reading, predates boolean, drifting boolean, moment timestamp with time zone, handling text, late_before timestamp with time zone, OUT to_bill weir.reading[], OUT to_measure weir.waiting_usage)
 RETURNS record
 LANGUAGE plpgsql
AS $function$
DECLARE
    earlier_changed boolean := earlier_old.value IS DISTINCT FROM earlier_new.value;
    backfill        boolean := false; -- a new column gets the value that the earlier settings have billed
    difference      weir.reading[];
    leaves_at_zero  boolean;          -- the row leaves the filter. It reads 0 today, but may have cost more
    orphan          boolean;          -- its parent is gone, so only its shares know the tenant
    needs_shares    boolean;          -- the readings alone don't say who was billed how much
    moves           boolean;
    falls           boolean;
    unusual         boolean;
    factor          numeric;          -- if the quantity moves over fivefold: see weir.hold_rewrites
BEGIN
    IF predates AND earlier_old.meter IS NOT NULL THEN
        backfill := coalesce(old.value, 0) = 0 AND earlier_old.value IS NOT DISTINCT FROM new.value;
        IF backfill AND old.at < moment - interval '90 days' THEN
            RETURN;
        END IF;
    END IF;

    -- Only the earlier settings may see all of a change. Say they read n, and the present ones read total, which isn't
    -- filled yet. If n falls from 8 to 5, that counts, as far as total doesn't contradict it.
    IF predates AND earlier_changed THEN
        IF old = new OR coalesce(old.value, 0) = new.value
           OR earlier_old.value IS NULL AND old.value <> 0 AND new.value <= earlier_new.value THEN -- it enters their filter
            IF new.value = 0 THEN
                new.value := earlier_new.value;
            END IF;
            old.value := coalesce(earlier_old.value, 0);
            new.value := weir.clamp(coalesce(new.value, 0), old.value, coalesce(earlier_new.value, 0));
        END IF;
    ELSIF old = new THEN
        RETURN;
    END IF;

    IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
        new := weir.anonymised(old, new);
        IF old = new AND NOT earlier_changed THEN
            RETURN;
        END IF;
    END IF;
    IF old.at IS NULL AND earlier_old.at < old.began THEN -- a row from before billing began gets a new column's time
        RETURN;
    END IF;

    difference := weir.event_difference(old, new, moment);
    IF difference IS NULL THEN
        RETURN;
    END IF;
    IF cardinality(difference) = 1 AND difference[1].value = coalesce(new.value, 0) AND old.value <> 0 THEN
        old.value := 0; -- it was invalid, and never billed
    END IF;

    leaves_at_zero := drifting AND old.value = 0 AND new.value IS NULL;
    orphan := old.lookup = new.lookup AND (old.value <> 0 OR leaves_at_zero);
    needs_shares := predates OR orphan;
    moves := cardinality(difference) > 1 OR (old.tenant_key, old.at, old.key) <> (new.tenant_key, new.at, new.key);
    falls := leaves_at_zero OR weir.clamp(old.value, 0, new.value) <> old.value;
    IF handling = 'usual' AND old.value <> 0 AND new.value IS DISTINCT FROM earlier_old.value
       AND abs(new.value) NOT BETWEEN abs(old.value) / 5 AND abs(old.value) * 5 THEN
        factor := abs(new.value / old.value);
        late_before := CASE WHEN late_before > '-infinity' THEN moment - interval '1 hour' END;
    END IF;
    unusual := factor IS NOT NULL OR handling <> 'usual' OR old.at < moment - interval '24 hours';
    IF (needs_shares OR moves OR falls OR unusual) IS NOT TRUE THEN
        to_bill := difference;
        RETURN;
    END IF;
    IF NOT weir.measurable(old, lenient => needs_shares) OR NOT weir.measurable(new, lenient => needs_shares) THEN
        to_bill := difference; -- its invalid part is set aside
        RETURN;
    END IF;

    IF handling NOT IN ('usual', 'approved') THEN
        to_measure.reason := handling;
    ELSIF old.at < late_before AND NOT backfill AND (difference[1].value <> 0 OR difference[2].value <> 0) THEN
        to_measure.reason := 'late';
    ELSIF needs_shares OR new.at < new.began THEN
        to_measure.reason := 'pending';
    ELSE -- the difference is most likely right, so it is billed in advance
        to_measure.reason := 'posted';
    END IF;
    IF new.at < new.began THEN
        new.value := NULL;
    END IF;
    to_measure.meter := new.meter;
    to_measure.usage := jsonb_build_object('key', new.key, 'tenant_key', new.tenant_key,
                                           'value', coalesce(new.value, 0) - coalesce(old.value, 0), 'factor', trim_scale(factor));
    to_measure.data := to_jsonb(difference);
    to_measure.was := jsonb_build_array(old, new);
    IF predates THEN
        to_measure.was := to_measure.was || jsonb_build_array(coalesce(to_jsonb(earlier_old), '{}'), earlier_new.value);
    END IF;
END
$function$;
