-- Raw usage: one row for each thing that happened, written in the transaction in which it happened. weir counts the
-- rows into windows and bills those. A correction is a row with a negative value.
--
-- Rows are found by the transaction that wrote them, so the table is partitioned by it too. Times can't do that: they
-- are drawn when a row is written, and the row appears when its transaction commits. The defaults are stable functions,
-- since a volatile one would make COPY insert row by row.
CREATE TABLE weir.usage (
    tenant_key  text COLLATE "C" NOT NULL,                                   -- the producer's name for its customer
    meter       text COLLATE "C" NOT NULL,                                   -- what is measured: weir.meters.meter
    value       numeric DEFAULT 1,                                           -- NULL counts as 0: the sum of no rows is NULL
    at          timestamptz NOT NULL DEFAULT now(),                          -- when it happened
    dimensions  jsonb NOT NULL DEFAULT '{}'::jsonb,                          -- what a price may depend on: region, model, …
    key         text COLLATE "C",                                            -- what a meter of unique things counts
    xact        xid8 NOT NULL DEFAULT pg_current_xact_id(),                  -- the top-level transaction, in savepoints too; never set by a producer
    inserted_at timestamptz NOT NULL DEFAULT now(),                          -- for people and retention; never for counting

    CONSTRAINT usage_at_is_in_2000_to_2199 CHECK (at >= '2000-01-01 00:00:00+00'::timestamptz
        AND at < '2200-01-01 00:00:00+00'::timestamptz),
    CONSTRAINT usage_dimensions_is_an_object_of_up_to_800_bytes CHECK (jsonb_typeof(dimensions) = 'object'
        AND octet_length(dimensions::text) <= 800),
    CONSTRAINT usage_key_has_up_to_255_bytes CHECK (octet_length(key) <= 255),
    CONSTRAINT usage_meter_has_1_to_100_bytes CHECK (octet_length(meter) >= 1 AND octet_length(meter) <= 100),

    -- One row that can't be counted would stop all counting, hence this table's constraints.
    CONSTRAINT usage_tenant_key_has_1_to_255_bytes CHECK (octet_length(tenant_key) >= 1
        AND octet_length(tenant_key) <= 255),
    CONSTRAINT usage_value_has_up_to_30_digits_and_20_decimals
        CHECK (abs(value) < '1000000000000000000000000000000'::numeric)
) PARTITION BY RANGE (xact);

-- Rows that no other partition takes: a producer never fails because one is missing.
CREATE TABLE weir.usage_default PARTITION OF weir.usage DEFAULT;

ALTER TABLE weir.usage REPLICA IDENTITY FULL;

ALTER TABLE weir.usage_default REPLICA IDENTITY FULL;

CREATE INDEX usage_xact_idx ON weir.usage (xact);
