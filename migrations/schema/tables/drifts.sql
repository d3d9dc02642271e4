-- Buckets whose number in the provider's books differs from weir's, or may only happen to be equal. Nothing of them is
-- confirmed until they agree.
CREATE TABLE weir.drifts (
    exporter           text COLLATE "C" NOT NULL,
    mode               text COLLATE "C" NOT NULL,
    meter              text COLLATE "C" NOT NULL,
    customer           text COLLATE "C" NOT NULL,
    hour               timestamptz NOT NULL,
    formula            text NOT NULL,                                        -- how the meter aggregates: sum, count or last
    expected           numeric NOT NULL,                                     -- by what weir has sent
    found              numeric NOT NULL,                                     -- in the provider's books
    side               text COLLATE "C" NOT NULL,                            -- who has more: provider, weir; or unclear
    why                text NOT NULL,                                        -- it is unclear; '' where the numbers just differ
    candidates         jsonb NOT NULL,                                       -- [{id, state, value, why}]: items that would explain it
    checks             integer NOT NULL DEFAULT 1,                           -- how often it has been found
    next_check_at      timestamptz NOT NULL,                                 -- not read again for its sake before
    found_at           timestamptz NOT NULL DEFAULT clock_timestamp(),
    checked_at         timestamptz NOT NULL DEFAULT clock_timestamp(),
    resolved_at        timestamptz,                                          -- the sums agree since
    acknowledged_by    text,                                                 -- who acknowledged the provider's surplus
    acknowledge_reason text,

    CONSTRAINT drifts_pkey PRIMARY KEY (exporter, mode, meter, customer, hour),
    CONSTRAINT drifts_acknowledged_check CHECK ((acknowledged_by IS NULL) = (acknowledge_reason IS NULL)),
    CONSTRAINT drifts_candidates_check CHECK (jsonb_typeof(candidates) = 'array'),
    CONSTRAINT drifts_side_check CHECK (side = ANY (ARRAY['provider', 'weir', 'unclear']))
);

CREATE INDEX drifts_open_idx ON weir.drifts (exporter, side) WHERE resolved_at IS NULL;
