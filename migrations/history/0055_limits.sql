CREATE TABLE IF NOT EXISTS weir.thresholds (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    exporter   text COLLATE "C" NOT NULL,
    quantity   numeric,
    steps      numeric[] NOT NULL DEFAULT '{100}',
    since      timestamptz NOT NULL DEFAULT now(),
    CONSTRAINT thresholds_pkey PRIMARY KEY (tenant_key, meter, exporter),
    CONSTRAINT thresholds_exporter_is_a_lowercase_word CHECK (exporter ~ '^[a-z][a-z0-9_]{0,62}$'),
    CONSTRAINT thresholds_quantity_is_above_0 CHECK (quantity > 0 AND quantity < 1e30 AND scale(quantity) <= 20),
    CONSTRAINT thresholds_steps_are_1_to_20_percentages_above_0
        CHECK ((cardinality(steps) >= 1 AND cardinality(steps) <= 20 AND 0 < ALL (steps) AND 1e6 >= ALL (steps) AND length(steps::text) <= 500) IS TRUE)
);

CREATE TABLE IF NOT EXISTS weir.crossings (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    exporter   text COLLATE "C" NOT NULL,
    quantity   numeric NOT NULL,
    step       numeric NOT NULL,
    begins     timestamptz NOT NULL,
    at         timestamptz NOT NULL,
    total      numeric NOT NULL,
    CONSTRAINT crossings_pkey PRIMARY KEY (tenant_key, meter, exporter, quantity, step, begins)
);

CREATE TABLE IF NOT EXISTS weir.gauges (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    begins     timestamptz NOT NULL,
    ends       timestamptz NOT NULL,
    room       numeric,
    due_at     timestamptz,
    elsewhere  numeric DEFAULT 0,
    problem    text,
    CONSTRAINT gauges_pkey PRIMARY KEY (tenant_key, meter, begins)
) WITH (fillfactor = 50, autovacuum_vacuum_scale_factor = 0.02);

CREATE INDEX IF NOT EXISTS gauges_due_idx ON weir.gauges (due_at) WHERE due_at IS NOT NULL;
