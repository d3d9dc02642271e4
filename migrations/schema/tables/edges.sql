-- The seconds at which a tenant's billing period or price changes. No window reaches across one.
CREATE TABLE weir.edges (
    tenant_key text COLLATE "C" NOT NULL,
    at         timestamptz NOT NULL,
    kind       text NOT NULL DEFAULT 'period',                               -- period: a billing period begins; price: the period goes on
    meters     text[],                                                       -- the meters that it holds for; NULL: all
    learnt     jsonb,                                                        -- the customer whose subscription has it, by meter; NULL: a person has inserted it
    recounted  boolean,                                                      -- whether the windows across it could be read again; NULL: there are none
    added_at   timestamptz DEFAULT now(),                                    -- tells a move which edges are from before the tenant left; NULL: an old one

    -- The kinds of those meters of last, max and unique for which a learnt edge has another one. dropped: a price changes,
    -- and the provider bills nothing for the old one. Counting starts again, less what weir.earlier_lines() bill.
    kinds      jsonb,

    CONSTRAINT edges_pkey PRIMARY KEY (tenant_key, at),
    CONSTRAINT edges_at_is_a_full_second CHECK (at >= '2000-01-01 00:00:00+00'::timestamptz
        AND at < '2200-01-01 00:00:00+00'::timestamptz AND (EXTRACT(epoch FROM at) % 1::numeric) = 0::numeric),
    CONSTRAINT edges_kind_is_period_or_price CHECK (kind = ANY (ARRAY['period', 'price'])),
    CONSTRAINT edges_meters_is_null_or_names_a_meter CHECK (cardinality(meters) > 0
        AND array_position(meters, NULL::text) IS NULL)
);

CREATE INDEX edges_learnt_idx ON weir.edges (at) WHERE learnt IS NOT NULL;
