-- The partitions, and what was counted of each: the one half of the audit. Rows outlive their partition.
CREATE TABLE weir.usage_partitions (
    name       text COLLATE "C" NOT NULL,                                    -- of the table
    lo         xid8,                                                         -- its transactions, from lo to below hi; NULL: the default partition
    hi         xid8,
    made_at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    made_xact  xid8 NOT NULL DEFAULT pg_snapshot_xmax(pg_current_snapshot()), -- the server's next transaction then: how fast ids are used
    rows       bigint NOT NULL DEFAULT 0,                                    -- counted of it,
    value      numeric NOT NULL DEFAULT 0,                                   -- and their sum
    newest     timestamptz,                                                  -- insert time of its latest row. Set once nobody can write to it any more, and
    meters     jsonb,                                                        -- what it has is proved to be counted: {meter: {rows, value}}
    emptied_at timestamptz,
    proof      jsonb,                                                        -- how far the steps have got, and what they have found: {file, page, newest, meters}
    drift      text,                                                         -- how its rows differ from what was counted,
    drift_at   timestamptz,                                                  -- and when that was last seen
    nulls      jsonb NOT NULL DEFAULT '{}'::jsonb,                           -- the counted rows whose value is NULL: {meter: {rows, first, last}}

    -- The counted rows whose dimensions have a key that their meter doesn't know: [{meter, keys, rows, tenant, first, last}]
    odd_keys   jsonb NOT NULL DEFAULT '[]'::jsonb,

    CONSTRAINT usage_partitions_pkey PRIMARY KEY (name),
    CONSTRAINT usage_partitions_emptied_check CHECK (emptied_at IS NULL OR newest IS NOT NULL),
    CONSTRAINT usage_partitions_newest_check CHECK ((newest IS NULL) = (meters IS NULL) AND (newest IS NULL
        OR hi IS NOT NULL)),
    CONSTRAINT usage_partitions_range_check CHECK (lo < hi AND (lo IS NULL) = (hi IS NULL)),
    CONSTRAINT usage_partitions_rows_check CHECK (rows >= 0)
);
