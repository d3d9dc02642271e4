-- A tenant without a customer is free. Whoever may ask where a window goes may also ask who pays for it, so running
-- relays need no new grant.

-- +goose Up
ALTER TABLE weir.customers ALTER COLUMN customer DROP NOT NULL;

-- What weir.customers has said about each tenant over time. It stays empty for a lane in which no row says more than a
-- customer. Read it with weir.payer().
CREATE TABLE weir.payers (
    tenant_key text COLLATE "C" NOT NULL,
    exporter   text COLLATE "C" NOT NULL,
    noted_at   timestamptz NOT NULL,
    since      timestamptz NOT NULL,                                         -- it holds from this full second until the next row's; windows end there
    listed     boolean NOT NULL,                                             -- false: the tenant's row was deleted
    customer   text,
    paying     boolean,
    meters     text[],

    -- For each meter, the tstzmultirange in which a subscription of the customer has it. A meter is missing if weir
    -- can't tell. NULL: the subscriptions haven't been read since noted_at.
    subscribed jsonb,

    CONSTRAINT payers_pkey PRIMARY KEY (tenant_key, exporter, noted_at)
);

CREATE INDEX payers_customer_idx ON weir.payers (hashtext(customer));

-- The hash keeps the planner from taking this index for one tenant's rows.
CREATE INDEX payers_noted_idx ON weir.payers (hashtext(exporter), noted_at);

-- +goose StatementBegin
-- Who pays for a tenant's usage of a meter at a moment, by all that is known now. This is its only definition.
--
--   - vouched: the application says that the usage is owed.
--   - paying: a subscription of the customer has the meter then, or weir can't read subscriptions.
--   - free: nobody pays.
--   - pending: the next reading of the subscriptions decides.
--   - unknown: the tenant's row had been deleted.
--   - NULL: weir.payers has nothing on the tenant.
CREATE OR REPLACE FUNCTION weir.payer(tenant text, lane text, meter_name text, moment timestamp with time zone, OUT standing text, OUT customer text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
AS $function$
DECLARE
    slack CONSTANT interval := '1 day'; -- how far the application may be ahead of a subscription, or behind it
    term  record;
    paid  boolean := false;             -- in a term before the moment
    given timestamptz;                  -- when the application made a payer's usage free
    idle  boolean := false;             -- the tenant paid for no meter at the moment
BEGIN
    FOR term IN
        SELECT y.*, lead(y.since, 1, 'infinity') OVER (ORDER BY y.noted_at) AS until,
               y.paying IS FALSE OR y.meters IS NOT NULL AND array_position(y.meters, meter_name) IS NULL AS waived,
               (y.subscribed ->> meter_name)::tstzmultirange AS spans
          FROM weir.payers y
         WHERE y.tenant_key = tenant AND y.exporter = lane
         ORDER BY y.noted_at
    LOOP
        IF idle AND term.paying AND NOT term.spans && tstzrange(moment, greatest(moment, term.noted_at + slack)) THEN
            -- The subscription lacks the price, so its other meters tell when it began.
            term.spans := (SELECT range_agg(value::tstzmultirange) FROM jsonb_each_text(term.subscribed));
        END IF;
        IF term.until <= moment THEN
            paid := paid OR term.customer IS NOT NULL AND NOT term.waived;
        ELSIF term.customer IS NULL OR term.waived THEN
            CONTINUE WHEN standing IS NOT NULL;
            standing := CASE WHEN term.listed THEN 'free' ELSE 'unknown' END;
            idle := term.customer IS NULL OR term.paying IS FALSE;
            given := CASE WHEN paid AND term.waived THEN term.since END;
        ELSIF term.spans @> moment THEN -- Also a later term: a payer owes from the subscription's start on.
            CONTINUE WHEN given IS NOT NULL AND term.spans @> tstzrange(given - interval '2 seconds', moment);
            standing := CASE WHEN term.paying THEN 'vouched' ELSE 'paying' END;
            customer := term.customer;
            RETURN;
        ELSIF standing IS NULL THEN
            standing := CASE
                WHEN term.subscribed IS NULL AND (term.paying IS NULL OR moment < date_trunc('second', term.noted_at))
                THEN 'pending'
                WHEN term.paying IS NULL THEN CASE WHEN term.spans IS NULL THEN 'paying' ELSE 'free' END
                WHEN term.spans && tstzrange(moment, greatest(moment, term.noted_at + slack)) THEN 'free'
                WHEN term.spans && tstzrange(least(moment, term.until - slack), moment) THEN 'free'
                ELSE 'vouched' END;
            customer := CASE WHEN standing <> 'free' THEN term.customer END;
        END IF;
    END LOOP;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.payer FROM PUBLIC;

-- +goose StatementBegin
DO $$
DECLARE
    caller regrole;
BEGIN
    FOR caller IN
        SELECT a.grantee FROM pg_proc p, aclexplode(p.proacl) a
         WHERE p.oid = 'weir.address'::regproc AND a.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.payer TO %1$s; GRANT SELECT ON weir.payers TO %1$s', caller);
    END LOOP;
END
$$;
-- +goose StatementEnd
