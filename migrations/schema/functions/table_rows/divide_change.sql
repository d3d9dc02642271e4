-- Is step 3 of weir.measure_change: it divides a change among those who have paid for the row.
--
-- A has paid 60 and B 40 for a row of B's, which falls to 30. B is refunded first, so the corrections are -40 to B and
-- -30 to A. If the row had moved to C as well, A's other 30 would go too, and be the charge to C.
--
-- payers returns the sums of shares. corrections is NULL if it would have to take usage from an unknown tenant.
CREATE OR REPLACE FUNCTION weir.divide_change(w weir.waiting_usage, old weir.reading, new weir.reading, shares weir.reading[], owed_before numeric, owed_after numeric, OUT payers weir.reading[], OUT corrections weir.reading[], OUT charge weir.reading)
 RETURNS record
 LANGUAGE plpgsql
AS $function$
DECLARE
    staying     numeric := weir.clamp(owed_before, 0, owed_after); -- is neither refunded nor new, and so may move
    to_refund   numeric := owed_before - staying;
    payer       weir.reading;
    refunded    numeric;
    moved       numeric;
    period_ends timestamptz;
    arrival     weir.reading;
BEGIN
    corrections := '{}';
    charge := new;
    charge.value := owed_after - staying;

    FOR payer IN
        SELECT w.meter, new.kind, NULL, tenant_key, sum(value), at, NULL, dimensions, old.key, NULL
          FROM unnest(shares) WITH ORDINALITY
         GROUP BY tenant_key, at, dimensions
        HAVING sum(value) <> 0
         ORDER BY tenant_key = old.tenant_key DESC NULLS LAST, dimensions = old.dimensions DESC, max(ordinality) DESC
    LOOP
        IF payer.tenant_key IS NULL AND w.reason = 'approved' THEN
            payer.tenant_key := old.tenant_key;
        END IF;
        charge.tenant_key := coalesce(charge.tenant_key, payer.tenant_key);
        charge.at := coalesce(charge.at, payer.at);

        refunded := weir.clamp(to_refund, 0, payer.value);
        moved := 0;
        IF (old.tenant_key, old.at, old.dimensions, old.key) <> (charge.tenant_key, charge.at, charge.dimensions, charge.key) THEN
            SELECT max(ends) INTO period_ends FROM weir.period(coalesce(payer.tenant_key, old.tenant_key, ''), w.meter, payer.at);
            IF period_ends > w.noted_at THEN -- what is invoiced stays
                moved := weir.clamp(staying, 0, payer.value - refunded);
            END IF;
        END IF;
        IF payer.tenant_key IS NULL AND refunded + moved <> 0 THEN
            corrections := NULL;
            RETURN;
        END IF;
        to_refund := to_refund - refunded;
        staying := staying - moved;

        IF old.tenant_key = charge.tenant_key AND payer.tenant_key <> charge.tenant_key THEN
            -- Only the row's parent has another tenant. The usage gets its new time or key, and stays with its payer.
            arrival := charge;
            arrival.tenant_key := payer.tenant_key;
            arrival.value := moved;
            corrections := corrections || arrival;
        ELSE
            charge.value := charge.value + moved;
        END IF;
        payers := payers || payer;
        payer.value := -refunded - moved;
        corrections := corrections || payer;
    END LOOP;
END
$function$;
