-- Returns the usage that the change of a summed event bills, and notes the row's new shares. A refund or a move takes
-- only what was billed for the row, from those who were billed. If that isn't known, it returns NULL and notes nothing.
-- w.was has the old and the new reading. For a row of earlier settings, their old reading and new value follow.
--
-- What weir.row_shares doesn't account for was billed as the settings of the row's time read it, unless they vary.
CREATE OR REPLACE FUNCTION weir.measure_change(m weir.followed_meters, w weir.waiting_usage)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    o         weir.reading := weir.stored_reading(w.was -> 0);
    n         weir.reading := weir.stored_reading(w.was -> 1);
    remapped  boolean := jsonb_array_length(w.was) > 2;
    base      weir.reading := weir.stored_reading(coalesce(w.was -> 2, w.was -> 0));
    looked_up boolean := weir.has_lookup(m.mapping ->> 'tenant');
    era       weir.followed_meters := jsonb_populate_record(m, CASE WHEN remapped THEN m.earlier ELSE '{}' END);
    varies    boolean := weir.varies(era.mapping);
    expired   boolean := o.at < now() - interval '90 days';
    before    numeric := coalesce(o.value, 0);
    after     numeric := coalesce(n.value, 0);
    noted     record;
    refund    numeric; -- is still to be taken from the shares
    staying   numeric; -- is neither refunded nor new, and so may move
    taken     numeric;
    moved     numeric;
    share     weir.reading;
    arrival   weir.reading;
    shares    weir.reading[];
    bill      weir.reading[] := '{}';
BEGIN
    SELECT array_agg(ctid) AS places, coalesce(sum(value), 0) AS billed, coalesce(sum(seen), 0) AS seen,
           (remapped OR o.at < m.remapped_at) AND (bool_or(whole) OR coalesce(base.at, o.at) >= m.shared_from) AS whole,
           array_agg(weir.new_reading(meter, n.kind, key, tenant_key, at, dimensions, value) ORDER BY noted_at) AS shares
      INTO noted
      FROM weir.row_shares
     WHERE (key, meter) = (o.key, w.meter) AND noted_at <= w.noted_at
       AND (row_at = o.at OR remapped AND base.at IS DISTINCT FROM o.at);
    IF noted.whole AND expired IS NOT TRUE AND (m.row_key !~ 'epoch FROM' OR noted.billed = base.value) THEN
        base.value := 0;
    ELSIF remapped AND (base.at IS NULL OR expired OR noted.whole OR NOT weir.measurable(base, true)
                        OR base.at < (m.earlier ->> 'remapped_at')::timestamptz
                        OR nullif(base.value, 0) / nullif(before, 0) NOT BETWEEN 0.02 AND 50) THEN -- a new unit?
        IF w.reason <> 'approved' THEN
            RETURN CASE WHEN w.reason = 'moving' OR o.value = n.value AND (expired OR o.tenant_key IS NULL) THEN bill END;
        END IF;
        base := o;
        remapped := false;
    ELSIF varies AND NOT expired AND (o.at >= era.mapped_from OR era.mapped_from = era.began) THEN
        base.value := 0;
    ELSIF expired OR varies OR looked_up AND NOT remapped THEN
        base.tenant_key := NULL;
    END IF;
    base.value := weir.clamp(coalesce(base.value, 0) - noted.seen, 0, coalesce(base.value, 0));
    noted.billed := noted.billed + base.value;
    noted.seen := after + CASE WHEN remapped THEN 0 ELSE noted.seen + base.value - before END;
    IF w.reason = 'moving' THEN
        before := 0;
        after := 0;
    ELSIF remapped THEN -- a backfill bills nothing again, and a column that isn't filled yet refunds nothing
        after := CASE WHEN before = n.value OR before = 0 AND n.value = 0 THEN noted.billed
                      WHEN after BETWEEN 0 AND before -- a fall goes as far as either settings say
                      THEN least(after, weir.clamp(coalesce((w.was ->> 3)::numeric, after), noted.billed + after - before, noted.billed))
                      ELSE weir.clamp(noted.billed + after - before, 0, after) END;
        before := noted.billed;
    ELSIF varies AND m.row_key !~ 'epoch FROM' THEN -- a fall refunds its part of the cost, and a rise has today's price
        after := CASE WHEN o.value IS NOT DISTINCT FROM n.value OR before = n.value THEN noted.billed
                      WHEN before * after <= 0 THEN after
                      WHEN after / before > 1 THEN noted.billed + after - before
                      ELSE trunc(noted.billed * after / before, greatest(min_scale(noted.billed), min_scale(after))) END;
        before := noted.billed;
    ELSIF after = 0 AND before <> 0 AND noted.seen = 0 AND m.row_key !~ 'epoch FROM' THEN
        before := noted.billed;
    END IF;
    staying := weir.clamp(before, 0, after);
    refund := before - staying;
    n.value := after - staying;

    FOR share IN
        SELECT w.meter, n.kind, NULL, tenant_key, sum(value), at, NULL, dimensions, o.key, NULL
          FROM unnest(noted.shares || base) WITH ORDINALITY
         GROUP BY tenant_key, at, dimensions HAVING sum(value) <> 0
         ORDER BY tenant_key = o.tenant_key DESC NULLS LAST, dimensions = o.dimensions DESC, max(ordinality) DESC
    LOOP
        share.tenant_key := coalesce(share.tenant_key, CASE w.reason WHEN 'approved' THEN o.tenant_key END);
        n.tenant_key := coalesce(n.tenant_key, share.tenant_key);
        n.at := coalesce(n.at, share.at);
        taken := weir.clamp(refund, 0, share.value);
        moved := 0;
        IF (o.tenant_key, o.at, o.dimensions, o.key) <> (n.tenant_key, n.at, n.dimensions, n.key) THEN
            SELECT CASE WHEN max(ends) > w.noted_at THEN weir.clamp(staying, 0, share.value - taken) ELSE 0 END INTO moved
              FROM weir.period(coalesce(share.tenant_key, o.tenant_key, ''), w.meter, share.at); -- what is invoiced stays
        END IF;
        IF share.tenant_key IS NULL AND taken + moved <> 0 THEN
            RETURN NULL;
        END IF;
        refund := refund - taken;
        staying := staying - moved;
        IF o.tenant_key = n.tenant_key AND share.tenant_key <> n.tenant_key THEN -- only its parent has another tenant
            arrival := n;
            arrival.tenant_key := share.tenant_key;
            arrival.value := moved;
            bill := bill || arrival;
        ELSE
            n.value := n.value + moved;
        END IF;
        shares := shares || share;
        share.value := -taken - moved;
        bill := bill || share;
    END LOOP;
    IF n.value <> 0 AND NOT weir.recordable(n) THEN -- it waits as invalid
        PERFORM weir.record_changes(w.source, NULL, ARRAY[n], w.noted_at, 'approved');
        n.value := 0;
    END IF;
    bill := bill || n;

    DELETE FROM weir.row_shares WHERE ctid = ANY (noted.places) AND key = o.key;
    WITH sums AS (
        SELECT tenant_key, at, dimensions, sum(value) AS value, max(ordinality) AS place,
               CASE WHEN max(ordinality) = cardinality(shares || bill) THEN noted.seen ELSE 0 END AS seen
          FROM unnest(shares || bill) WITH ORDINALITY GROUP BY 1, 2, 3
    )
    INSERT INTO weir.row_shares
    SELECT coalesce(n.at, w.noted_at), at, w.noted_at, (remapped OR n.at < m.remapped_at) IS TRUE, w.meter, n.key,
           tenant_key, dimensions, value, seen
      FROM sums
     WHERE (value <> 0 OR place = cardinality(shares || bill))
       AND (looked_up OR varies OR remapped OR n.at < m.remapped_at OR EXISTS (SELECT FROM sums WHERE value <> seen));
    RETURN bill;
END
$function$;
