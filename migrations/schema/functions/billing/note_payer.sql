-- Keeps the history of weir.customers in weir.payers. In a plain lane, a tenant's begins when it leaves a customer.
CREATE OR REPLACE FUNCTION weir.note_payer()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    bare   weir.customers;
    own    boolean; -- the tenant has been its own customer
    plain  boolean; -- the lane is, and stays so
    unread boolean; -- in such a lane, relays run, and none reads subscriptions: usage must not wait for that
BEGIN
    IF TG_RELID <> 'weir.customers'::regclass THEN
        RAISE EXCEPTION 'weir.note_payer() belongs to weir.customers alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    bare.tenant_key := coalesce(OLD.tenant_key, NEW.tenant_key);
    bare.exporter := coalesce(OLD.exporter, NEW.exporter);
    plain := TG_OP = 'DELETE' OR NEW.customer IS NOT NULL AND num_nonnulls(NEW.paying, NEW.meters, NEW.mirrored) = 0;
    plain := plain AND weir.is_plain(coalesce(NEW.exporter, OLD.exporter));
    own := EXISTS (SELECT FROM weir.meters WHERE exporter = NEW.exporter AND NOT needs_customer)
       AND EXISTS (SELECT FROM weir.periods WHERE customer = NEW.tenant_key AND exporter = NEW.exporter AND item <> '');
    IF plain AND NOT EXISTS (SELECT FROM weir.payers WHERE (tenant_key, exporter) = (bare.tenant_key, bare.exporter))
       AND (TG_OP = 'INSERT' AND (NOT own OR NEW.customer = NEW.tenant_key)
            OR (OLD.tenant_key, OLD.exporter, OLD.customer) = (NEW.tenant_key, NEW.exporter, NEW.customer)) THEN
        RETURN NULL;
    END IF;
    IF TG_OP = 'INSERT' AND current_setting('transaction_isolation') = 'serializable' AND NOT own AND NOT plain THEN
        -- Sign-ups that read the history would fail each other. This row takes over a time without one all the same.
        INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer, paying, meters)
        VALUES (NEW.tenant_key, NEW.exporter, clock_timestamp(), '-infinity', true, NEW.customer, NEW.paying, NEW.meters)
            ON CONFLICT DO NOTHING;
        RETURN NULL;
    END IF;
    unread := plain AND EXISTS (SELECT FROM weir.meters)
          AND NOT EXISTS (SELECT FROM weir.audits WHERE kind = 'periods/' || bare.exporter);
    IF TG_OP <> 'INSERT' THEN
        PERFORM weir.add_payer(OLD, true, unread OR NOT plain); -- the row may be older than the history
        IF (OLD.tenant_key, OLD.exporter) IS DISTINCT FROM (NEW.tenant_key, NEW.exporter) THEN
            PERFORM weir.add_payer(bare, false, false);
        END IF;
    ELSIF own
      AND NOT EXISTS (SELECT FROM weir.payers -- deleted and inserted again
                       WHERE (tenant_key, exporter) = (NEW.tenant_key, NEW.exporter) AND noted_at >= now()) THEN
        bare.customer := NEW.tenant_key;
        PERFORM weir.add_payer(bare, true, unread OR NOT plain);
    END IF;
    IF TG_OP <> 'DELETE' THEN
        PERFORM weir.add_payer(NEW, true, unread);
    END IF;
    RETURN NULL;
END
$function$;
