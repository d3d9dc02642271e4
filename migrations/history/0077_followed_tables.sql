CREATE TABLE IF NOT EXISTS weir.customers_query (
    query     text NOT NULL,
    completed text NOT NULL
);

CREATE TABLE IF NOT EXISTS weir.followed_meters (
    source      text COLLATE "C" NOT NULL,
    meter       text COLLATE "C" NOT NULL,
    mapping     jsonb NOT NULL,
    began       timestamptz NOT NULL,
    mapped_from timestamptz NOT NULL,
    unread      tstzrange,
    trusted_at  timestamptz,
    row_key     text,
    relation    oid,
    columns     jsonb,
    digest      text,
    CONSTRAINT followed_meters_pkey PRIMARY KEY (source, meter)
);

CREATE TABLE IF NOT EXISTS weir.spans (
    meter   text COLLATE "C" NOT NULL,
    key     text COLLATE "C" NOT NULL,
    seen    jsonb,
    seen_at timestamptz,
    pieces  jsonb,
    CONSTRAINT spans_pkey PRIMARY KEY (meter, key)
);

CREATE TABLE IF NOT EXISTS weir.waiting_usage (
    id       bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    source   text COLLATE "C" NOT NULL,
    meter    text COLLATE "C" NOT NULL,
    reason   text NOT NULL,
    usage    jsonb,
    was      jsonb,
    data     jsonb,
    columns  jsonb,
    noted_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    CONSTRAINT waiting_usage_pkey PRIMARY KEY (id)
);

ALTER TABLE weir.customers_query REPLICA IDENTITY FULL;
ALTER TABLE weir.customers ADD COLUMN IF NOT EXISTS tenant_name text;

DROP INDEX CONCURRENTLY IF EXISTS weir.customers_name_idx;
CREATE INDEX CONCURRENTLY customers_name_idx ON weir.customers (hashtext(lower(tenant_name))) WHERE tenant_name IS NOT NULL;
CREATE INDEX IF NOT EXISTS waiting_usage_data_idx ON weir.waiting_usage USING hash (data);
CREATE INDEX IF NOT EXISTS waiting_usage_key_idx ON weir.waiting_usage USING hash ((usage ->> 'key') COLLATE "C");
