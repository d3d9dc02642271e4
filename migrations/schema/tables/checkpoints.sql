-- What the stream has seen. One row a slot: the counts are those at exactly this LSN.
CREATE TABLE weir.checkpoints (
    slot              text COLLATE "C" NOT NULL,
    system_identifier text NOT NULL,                                         -- IDENTIFY_SYSTEM's systemid
    timeline          integer NOT NULL,
    lsn               pg_lsn NOT NULL,                                       -- every transaction that ended before it is counted
    counts            jsonb NOT NULL,                                        -- {exporter: {state: items}}
    inexact           boolean NOT NULL DEFAULT false,                        -- rows were changed unaccountably, and not counted since
    updated_at        timestamptz NOT NULL DEFAULT clock_timestamp(),

    CONSTRAINT checkpoints_pkey PRIMARY KEY (slot),
    CONSTRAINT checkpoints_counts_check CHECK (jsonb_typeof(counts) = 'object'),
    CONSTRAINT checkpoints_lsn_check CHECK (lsn > '0/0'::pg_lsn)
);
