-- The seconds at which a tenant's billing period or price changes. No window reaches across one.
CREATE TABLE weir.edges (
    tenant_key text COLLATE "C" NOT NULL,
    at         timestamptz NOT NULL,

    CONSTRAINT edges_pkey PRIMARY KEY (tenant_key, at),
    CONSTRAINT edges_at_is_a_full_second CHECK (at >= '2000-01-01 00:00:00+00'::timestamptz
        AND at < '2200-01-01 00:00:00+00'::timestamptz AND (EXTRACT(epoch FROM at) % 1::numeric) = 0::numeric)
);
