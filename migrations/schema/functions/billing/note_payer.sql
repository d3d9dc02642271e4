-- Keeps the history of weir.customers in weir.payers, once a row of the lane has said more than a customer.
CREATE OR REPLACE FUNCTION weir.note_payer()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    bare weir.customers;
    own  boolean; -- the tenant has been its own customer
BEGIN
    IF TG_RELID <> 'weir.customers'::regclass THEN
        RAISE EXCEPTION 'weir.note_payer() belongs to weir.customers alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF TG_OP = 'DELETE' OR NEW.customer IS NOT NULL AND num_nonnulls(NEW.paying, NEW.meters, NEW.mirrored) = 0 THEN
        IF (SELECT min(noted_at) FROM weir.payers
             WHERE hashtext(exporter) = hashtext(coalesce(NEW.exporter, OLD.exporter))) IS NULL THEN
            RETURN NULL;
        END IF;
    END IF;
    own := EXISTS (SELECT FROM weir.meters WHERE exporter = NEW.exporter AND NOT needs_customer)
       AND EXISTS (SELECT FROM weir.periods WHERE customer = NEW.tenant_key AND exporter = NEW.exporter AND item <> '');
    IF TG_OP = 'INSERT' AND current_setting('transaction_isolation') = 'serializable' AND NOT own THEN
        -- Sign-ups that read the history would fail each other. This row takes over a time without one all the same.
        INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer, paying, meters)
        VALUES (NEW.tenant_key, NEW.exporter, clock_timestamp(), '-infinity', true, NEW.customer, NEW.paying, NEW.meters)
            ON CONFLICT DO NOTHING;
        RETURN NULL;
    END IF;
    bare.tenant_key := coalesce(OLD.tenant_key, NEW.tenant_key);
    bare.exporter := coalesce(OLD.exporter, NEW.exporter);
    IF TG_OP <> 'INSERT' THEN
        PERFORM weir.add_payer(OLD, true, true); -- the row may be older than the history
        IF (OLD.tenant_key, OLD.exporter) IS DISTINCT FROM (NEW.tenant_key, NEW.exporter) THEN
            PERFORM weir.add_payer(bare, false, false);
        END IF;
    ELSIF own
      AND NOT EXISTS (SELECT FROM weir.payers -- deleted and inserted again
                       WHERE (tenant_key, exporter) = (NEW.tenant_key, NEW.exporter) AND noted_at >= now()) THEN
        bare.customer := NEW.tenant_key;
        PERFORM weir.add_payer(bare, true, true);
    END IF;
    IF TG_OP <> 'DELETE' THEN
        PERFORM weir.add_payer(NEW, true, false);
    END IF;
    RETURN NULL;
END
$function$;
