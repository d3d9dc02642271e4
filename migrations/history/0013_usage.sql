CREATE TABLE IF NOT EXISTS weir.usage (
    tenant_key  text COLLATE "C" NOT NULL,
    meter       text COLLATE "C" NOT NULL,
    value       numeric NOT NULL DEFAULT 1,
    at          timestamptz NOT NULL DEFAULT now(),
    dimensions  jsonb NOT NULL DEFAULT '{}',
    key         text COLLATE "C",
    xact        xid8 NOT NULL DEFAULT pg_current_xact_id(),
    inserted_at timestamptz NOT NULL DEFAULT now(),
    CONSTRAINT usage_tenant_key_has_1_to_255_bytes CHECK (octet_length(tenant_key) BETWEEN 1 AND 255),
    CONSTRAINT usage_meter_has_1_to_100_bytes CHECK (octet_length(meter) BETWEEN 1 AND 100),
    CONSTRAINT usage_value_has_up_to_30_digits_and_20_decimals CHECK (abs(value) < 1e30 AND scale(value) <= 20),
    CONSTRAINT usage_at_is_in_2000_to_2199 CHECK (at >= '2000-01-01Z' AND at < '2200-01-01Z'),
    CONSTRAINT usage_dimensions_is_an_object_of_up_to_800_bytes CHECK (jsonb_typeof(dimensions) = 'object' AND octet_length(dimensions::text) <= 800),
    CONSTRAINT usage_key_has_up_to_255_bytes CHECK (octet_length(key) <= 255)
) PARTITION BY RANGE (xact);

CREATE INDEX IF NOT EXISTS usage_xact_idx ON weir.usage (xact);
CREATE TABLE IF NOT EXISTS weir.usage_default PARTITION OF weir.usage DEFAULT;

CREATE TABLE IF NOT EXISTS weir.usage_partitions (
    name       text COLLATE "C" PRIMARY KEY,
    lo         xid8,
    hi         xid8,
    made_at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    made_xact  xid8 NOT NULL DEFAULT pg_snapshot_xmax(pg_current_snapshot()),
    rows       bigint NOT NULL DEFAULT 0,
    value      numeric NOT NULL DEFAULT 0,
    newest     timestamptz,
    meters     jsonb,
    emptied_at timestamptz,
    CONSTRAINT usage_partitions_range_check CHECK (lo < hi AND (lo IS NULL) = (hi IS NULL)),
    CONSTRAINT usage_partitions_rows_check CHECK (rows >= 0),
    CONSTRAINT usage_partitions_newest_check CHECK ((newest IS NULL) = (meters IS NULL) AND (newest IS NULL OR hi IS NOT NULL)),
    CONSTRAINT usage_partitions_emptied_check CHECK (emptied_at IS NULL OR newest IS NOT NULL)
);

INSERT INTO weir.usage_partitions (name) VALUES ('usage_default')
    ON CONFLICT DO NOTHING;

CREATE TABLE IF NOT EXISTS weir.cursors (
    source   text COLLATE "C" PRIMARY KEY,
    cut      bigint NOT NULL DEFAULT 0,
    snapshot pg_snapshot NOT NULL DEFAULT '3:3:',
    rows     bigint NOT NULL DEFAULT 0,
    history  text NOT NULL,
    cut_at   timestamptz NOT NULL DEFAULT clock_timestamp(),
    CONSTRAINT cursors_cut_check CHECK (cut >= 0),
    CONSTRAINT cursors_rows_check CHECK (rows >= 0)
);

INSERT INTO weir.cursors (source, history)
SELECT 'usage', s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || d.oid
  FROM pg_catalog.pg_control_system() s, pg_catalog.pg_database d
 WHERE d.datname = current_database()
    ON CONFLICT DO NOTHING;

CREATE TABLE IF NOT EXISTS weir.meters (
    meter           text COLLATE "C" NOT NULL,
    valid_from      timestamptz NOT NULL DEFAULT '-infinity',
    aggregate       text NOT NULL,
    width           interval NOT NULL DEFAULT '1 hour',
    every           interval NOT NULL DEFAULT '1 day',
    grace           interval NOT NULL DEFAULT '2 minutes',
    dimensions      text[] NOT NULL DEFAULT '{}',
    max_series      integer NOT NULL DEFAULT 1000,
    exporter        text COLLATE "C" NOT NULL DEFAULT 'stripe',
    account         text NOT NULL DEFAULT '',
    mode            text NOT NULL,
    mapping_version text NOT NULL DEFAULT '1',
    payload         jsonb NOT NULL DEFAULT '{}',
    needs_customer  boolean NOT NULL DEFAULT false,
    CONSTRAINT meters_pkey PRIMARY KEY (meter, valid_from),
    CONSTRAINT meters_meter_has_1_to_100_plain_characters CHECK (meter COLLATE "C" ~ '^[!-~]{1,100}$'),
    CONSTRAINT meters_valid_from_is_a_full_hour CHECK (NOT isfinite(valid_from) AND valid_from < '2000-01-01Z' OR extract(epoch FROM valid_from) % 3600 = 0),
    CONSTRAINT meters_aggregate_check CHECK (aggregate IN ('sum', 'count', 'last', 'max', 'unique')),
    CONSTRAINT meters_width_divides_an_hour CHECK (width >= '1 minute' AND 3600 % extract(epoch FROM width) = 0),
    CONSTRAINT meters_every_is_a_minute_or_more CHECK (every >= '1 minute'),
    CONSTRAINT meters_grace_is_0_to_30_days CHECK (grace BETWEEN '0' AND '30 days'),
    CONSTRAINT meters_max_series_check CHECK (max_series > 0),
    CONSTRAINT meters_exporter_is_a_lowercase_word CHECK (exporter ~ '^[a-z][a-z0-9_]{0,62}$'),
    CONSTRAINT meters_account_has_up_to_255_plain_characters CHECK (account COLLATE "C" ~ '^[!-~]{0,255}$'),
    CONSTRAINT meters_mode_is_live_or_test CHECK (mode IN ('live', 'test')),
    CONSTRAINT meters_mapping_version_has_1_to_63_plain_characters CHECK (mapping_version COLLATE "C" ~ '^[!-~]{1,63}$'),
    CONSTRAINT meters_payload_is_an_object CHECK (jsonb_typeof(payload) = 'object')
);

CREATE TABLE IF NOT EXISTS weir.customers (
    tenant_key text COLLATE "C" NOT NULL,
    exporter   text COLLATE "C" NOT NULL DEFAULT 'stripe',
    customer   text NOT NULL,
    CONSTRAINT customers_pkey PRIMARY KEY (tenant_key, exporter),
    CONSTRAINT customers_customer_has_1_to_100_characters CHECK (length(customer) BETWEEN 1 AND 100)
);

CREATE TABLE IF NOT EXISTS weir.edges (
    tenant_key text COLLATE "C" NOT NULL,
    at         timestamptz NOT NULL,
    CONSTRAINT edges_pkey PRIMARY KEY (tenant_key, at),
    CONSTRAINT edges_at_is_a_full_second CHECK (at >= '2000-01-01Z' AND at < '2200-01-01Z' AND extract(epoch FROM at) % 1 = 0)
);

CREATE TABLE IF NOT EXISTS weir.windows (
    source     text COLLATE "C" NOT NULL,
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    from_at    timestamptz NOT NULL,
    dimensions text COLLATE "C" NOT NULL,
    to_at      timestamptz NOT NULL,
    aggregate  text NOT NULL,
    rows       bigint NOT NULL,
    value      numeric NOT NULL,
    total      numeric NOT NULL,
    last_at    timestamptz NOT NULL,
    emitted    numeric NOT NULL DEFAULT 0,
    revision   integer NOT NULL DEFAULT 0,
    next_at    timestamptz,
    held       text,
    CONSTRAINT windows_pkey PRIMARY KEY (source, tenant_key, meter, from_at, dimensions),
    CONSTRAINT windows_to_at_check CHECK (from_at < to_at),
    CONSTRAINT windows_last_at_check CHECK (last_at >= from_at),
    CONSTRAINT windows_rows_check CHECK (rows > 0),
    CONSTRAINT windows_revision_check CHECK (revision > 0 OR revision = 0 AND emitted = 0),
    CONSTRAINT windows_held_check CHECK (held IS NULL OR next_at IS NOT NULL)
) WITH (fillfactor = 50, autovacuum_vacuum_scale_factor = 0.02);

CREATE INDEX IF NOT EXISTS windows_next_idx ON weir.windows (next_at) WHERE next_at IS NOT NULL;

CREATE TABLE IF NOT EXISTS weir.seen (
    source     text COLLATE "C" NOT NULL,
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    from_at    timestamptz NOT NULL,
    dimensions text COLLATE "C" NOT NULL,
    key        text COLLATE "C" NOT NULL,
    CONSTRAINT seen_pkey PRIMARY KEY (source, tenant_key, meter, from_at, dimensions, key)
);

CREATE TABLE IF NOT EXISTS weir.strays (
    source     text COLLATE "C" NOT NULL,
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    from_at    timestamptz NOT NULL,
    dimensions text COLLATE "C" NOT NULL,
    key        text COLLATE "C" NOT NULL,
    to_at      timestamptz NOT NULL,
    rows       bigint NOT NULL,
    value      numeric NOT NULL,
    count      numeric NOT NULL,
    max        numeric NOT NULL,
    last       numeric NOT NULL,
    last_at    timestamptz NOT NULL,
    CONSTRAINT strays_pkey PRIMARY KEY (source, meter, tenant_key, from_at, dimensions, key)
);

CREATE TABLE IF NOT EXISTS weir.flushes (
    id         bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    tenant_key text COLLATE "C" NOT NULL,
    asked_at   timestamptz NOT NULL DEFAULT clock_timestamp(),
    done_at    timestamptz,
    held       integer,
    CONSTRAINT flushes_done_check CHECK ((done_at IS NULL) = (held IS NULL))
);

CREATE INDEX IF NOT EXISTS flushes_open_idx ON weir.flushes (id) WHERE done_at IS NULL;
