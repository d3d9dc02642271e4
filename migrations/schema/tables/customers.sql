-- The provider's customer of a tenant.
CREATE TABLE weir.customers (
    tenant_key text COLLATE "C" NOT NULL,
    exporter   text COLLATE "C" NOT NULL DEFAULT 'stripe',
    customer   text NOT NULL,

    CONSTRAINT customers_pkey PRIMARY KEY (tenant_key, exporter),
    CONSTRAINT customers_customer_has_1_to_100_characters CHECK (length(customer) >= 1 AND length(customer) <= 100)
);

CREATE INDEX customers_customer_idx ON weir.customers (hashtext(customer));
