-- Returns the usage that the change of a summed event bills, and notes the row's new shares. A refund or a move takes
-- only what was billed for the row, from those who were billed. If that isn't known, it returns NULL and notes nothing.
--
-- Say a row of 100 tokens was billed 200 to tenant A, at a looked-up price of 2. The price has become 3, and now the row
-- falls to 50 tokens. Its readings are 300 and 150, but the refund isn't 150:
--
--   1. What was billed, and to whom?   weir.evidence_of_bill   the shares have it all: 200 to A
--   2. What is owed from now on?       weir.owed_at_own_price  half of the tokens, so 100
--   3. Who gets the difference?        weir.divide_change      -100 to A
--   4. Note that for the next change.  weir.note_shares        100 to A
CREATE OR REPLACE FUNCTION weir.measure_change(m weir.followed_meters, w weir.waiting_usage)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    -- weir.change_of_sum has filled w.was. If the row predates its meter's settings, the earlier ones have read it too.
    old               weir.reading := weir.stored_reading(w.was -> 0);
    new               weir.reading := weir.stored_reading(w.was -> 1);
    predates          boolean := jsonb_array_length(w.was) > 2;
    original          weir.reading := weir.stored_reading(coalesce(w.was -> 2, w.was -> 0)); -- old, by the settings of its time
    earlier_new_value numeric := w.was ->> 3;

    billed_by     weir.followed_meters := jsonb_populate_record(m, CASE WHEN predates THEN m.earlier ELSE '{}' END);
    price_varies  boolean := weir.varies(billed_by.mapping);
    tenant_varies boolean := weir.has_lookup(m.mapping ->> 'tenant');
    expired       boolean := old.at < now() - interval '90 days'; -- its shares may have been removed
    old_value     numeric := coalesce(old.value, 0);
    new_value     numeric := coalesce(new.value, 0);
    late_insert   tid := weir.overtaken_insert(w, old);
    noted         record;
    evidence      text;
    unshared      weir.reading; -- what was billed beyond the shares
    billed        numeric;
    accounted_for numeric;      -- how much of the row's new value its shares will account for
    owed_before   numeric;
    owed_after    numeric;
    divided       record;
    bill          weir.reading[];
BEGIN
    -- 1. What was billed, and to whom?
    SELECT array_agg(ctid) AS places, coalesce(sum(value), 0) AS billed, coalesce(sum(seen), 0) AS seen, bool_or(whole) AS whole,
           array_agg(weir.new_reading(meter, new.kind, key, tenant_key, at, dimensions, value) ORDER BY noted_at) AS shares
      INTO noted
      FROM weir.row_shares
     WHERE (key, meter) = (old.key, w.meter) AND (noted_at <= w.noted_at OR ctid = late_insert)
       AND (row_at = old.at OR predates AND original.at IS DISTINCT FROM old.at);
    evidence := weir.evidence_of_bill(m, billed_by, old, original, predates, expired, noted.whole, noted.billed);

    unshared := original;
    IF evidence = 'shares' THEN
        unshared.value := 0;
    ELSIF evidence = 'amount' THEN
        unshared.tenant_key := NULL;
    ELSIF evidence = 'none' AND w.reason = 'approved' THEN -- a person says to believe today's settings
        unshared := old;
        predates := false;
    ELSIF evidence = 'none' THEN
        IF w.reason = 'moving' OR old.value = new.value AND (expired OR old.tenant_key IS NULL) THEN
            RETURN '{}'; -- whatever was billed stays as it is
        END IF;
        RETURN NULL;
    END IF;
    unshared.value := coalesce(unshared.value, 0);
    unshared.value := weir.clamp(unshared.value - noted.seen, 0, unshared.value);
    billed := noted.billed + unshared.value;
    accounted_for := new_value + CASE WHEN predates THEN 0 ELSE noted.seen + unshared.value - old_value END;

    -- 2. What is owed from now on?
    IF w.reason = 'moving' THEN
        owed_before := 0;
        owed_after := 0;
    ELSIF predates THEN
        owed_before := billed;
        owed_after := weir.owed_after_new_settings(billed, old_value, new.value, earlier_new_value);
    ELSIF price_varies AND weir.has_primary_key(m) THEN
        owed_before := billed;
        owed_after := weir.owed_at_own_price(billed, old.value, new.value);
    ELSIF new_value = 0 AND old_value <> 0 AND accounted_for = 0 AND weir.has_primary_key(m) THEN
        owed_before := billed; -- all is refunded, even if a data migration has changed the row's value since
        owed_after := new_value;
    ELSE
        owed_before := old_value;
        owed_after := new_value;
    END IF;

    -- 3. Who gets the difference?
    SELECT * INTO divided FROM weir.divide_change(w, old, new, noted.shares || unshared, owed_before, owed_after);
    IF divided.corrections IS NULL THEN
        RETURN NULL;
    END IF;
    new := divided.charge;
    IF new.value <> 0 AND NOT weir.recordable(new) THEN -- it waits as invalid
        PERFORM weir.record_changes(w.source, NULL, ARRAY[new], w.noted_at, 'approved');
        new.value := 0;
    END IF;
    bill := divided.corrections || new;

    -- 4. Note that for the next change.
    DELETE FROM weir.row_shares WHERE ctid = ANY (noted.places) AND key = old.key;
    PERFORM weir.note_shares(w, new, divided.payers || bill, accounted_for,
                             is_whole => (predates OR new.at < m.remapped_at) IS TRUE,
                             row_varies => tenant_varies OR price_varies);
    RETURN bill;
END
$function$;
