-- The provider's customer of a tenant, and whether the tenant pays. weir.payers has what each row said before.
CREATE TABLE weir.customers (
    tenant_key  text COLLATE "C" NOT NULL,
    exporter    text COLLATE "C" NOT NULL DEFAULT 'stripe',
    customer    text,                                                        -- NULL: the tenant is free
    paying      boolean,                                                     -- false: free; true: its usage is owed; NULL: the subscription decides
    meters      text[],                                                      -- those that it pays for; NULL: all
    mirrored    boolean,                                                     -- true: relays copy the row from usage.customers_from
    tenant_name text,                                                        -- what people call the tenant

    CONSTRAINT customers_pkey PRIMARY KEY (tenant_key, exporter),
    CONSTRAINT customers_customer_has_1_to_100_characters CHECK (length(customer) >= 1 AND length(customer) <= 100)
);

CREATE INDEX customers_customer_idx ON weir.customers (hashtext(customer));

CREATE INDEX customers_name_idx ON weir.customers (hashtext(lower(tenant_name))) WHERE tenant_name IS NOT NULL;
