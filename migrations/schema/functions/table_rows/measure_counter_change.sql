-- Returns the refunds for the fall of a counter, and takes them from its shares. It returns NULL, and changes nothing, if
-- weir can't tell where that usage was billed.
--
-- The counter of a period refunds its latest rises first, each at its own time. Say that a day had 100 before a renewal
-- at noon, and 30 after it. A fall of 50 then refunds 30 in the new billing period, and 20 in the old one. What the row
-- had before billing began has no share, and isn't refunded.
--
-- A job may delete a day's row of 100, and insert it again with 120. Both were billed, so that counts as a fall of 100.
-- If the row returns with less than half, it may have counted from 0 again, and a person decides. The table's setting
-- reinserted comes first.
CREATE OR REPLACE FUNCTION weir.measure_counter_change(m weir.followed_meters, w weir.waiting_usage)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    old       weir.reading := weir.stored_reading(w.was -> 0);
    change    weir.reading := weir.stored_reading(w.was -> 1);
    to_refund numeric := -change.value;
    unshared  numeric;     -- the part of the fall that no share covers
    billed_by timestamptz; -- that part was billed before then, if at all
    share     record;
    taken     numeric;
    refunds   weir.reading[] := '{}';
BEGIN
    IF old.key <> change.key AND change.kind = 'period_counters' THEN
        UPDATE weir.row_shares SET key = change.key WHERE (key, meter) = (old.key, w.meter) AND noted_at <= w.noted_at;
    END IF;
    IF change.inserted THEN
        SELECT coalesce(sum(value), 0) INTO to_refund
          FROM weir.row_shares
         WHERE (key, meter) = (change.key, w.meter) AND noted_at < w.noted_at
           AND weir.has_primary_key(m); -- otherwise those may be other rows' shares
        IF m.mapping ? 'reinserted' THEN
            to_refund := CASE m.mapping ->> 'reinserted' WHEN 'adds' THEN 0 ELSE least(to_refund, change.value) END;
        ELSIF change.value < to_refund / 2 AND w.reason = 'pending' THEN
            UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('value', -to_refund, 'cause', 'returned')
             WHERE id = w.id;
            RETURN NULL;
        END IF;
        old.value := to_refund + change.value;
    END IF;
    IF w.reason = 'moving' OR to_refund = 0 THEN
        RETURN refunds;
    ELSIF change.kind = 'lifetime_counters' THEN
        RETURN ARRAY[change];
    END IF;

    IF to_refund > old.value THEN -- the part below 0 is a credit, which a later rise makes up for
        change.value := old.value - to_refund;
        refunds := refunds || change;
        to_refund := old.value;
    END IF;

    -- Earlier settings may have billed the row without shares, and shares are kept for only 90 days.
    SELECT to_refund - coalesce(sum(value), 0) INTO unshared
      FROM weir.row_shares WHERE (key, meter) = (change.key, w.meter) AND noted_at <= w.noted_at AND value > 0;
    IF change.period_end < now() - interval '90 days' THEN
        billed_by := change.at;
    ELSIF coalesce(change.period_start, '-infinity') < m.remapped_at THEN
        billed_by := least(change.at, m.remapped_at);
    END IF;
    IF unshared > 0 AND billed_by IS NOT NULL THEN
        IF w.reason <> 'approved' AND (SELECT begins FROM weir.period(change.tenant_key, w.meter, billed_by)) > change.period_start THEN
            RETURN NULL; -- a renewal divides that time
        END IF;
        refunds := refunds || weir.new_reading(w.meter, change.kind, change.key, change.tenant_key, billed_by, change.dimensions, -unshared);
    END IF;

    FOR share IN
        SELECT ctid AS place, * FROM weir.row_shares
         WHERE (key, meter) = (change.key, w.meter) AND noted_at <= w.noted_at AND value > 0
         ORDER BY noted_at DESC
    LOOP
        taken := least(to_refund, share.value);
        refunds := refunds || weir.new_reading(w.meter, change.kind, change.key, share.tenant_key, share.at, share.dimensions, -taken);
        UPDATE weir.row_shares SET value = value - taken, seen = seen - taken WHERE ctid = share.place;
        to_refund := to_refund - taken;
        EXIT WHEN to_refund = 0;
    END LOOP;
    RETURN refunds;
END
$function$;
