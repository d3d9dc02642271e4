-- The comparison of each followed meter with its table: the pass that is under way, and the result of the last one.
CREATE TABLE weir.comparisons (
    source       text COLLATE "C" NOT NULL,
    meter        text COLLATE "C" NOT NULL,
    pass         uuid,                                                       -- NULL: none is under way. It fences a relay whose pass another has taken over
    busy_until   timestamptz,                                                -- when another relay may take over
    began_at     timestamptz,                                                -- of the latest pass
    took         interval,
    settings     text,                                                       -- weir.settings_digest at that time
    basis        text,                                                       -- weir.comparison_basis at that time
    snapshot     pg_snapshot,                                                -- taken before the first row was read
    rows_from    timestamptz,                                                -- weir.usage has all usage of the rows from this time on
    read_from    timestamptz,                                                -- earlier than that while older rows lack a price
    pages        bigint,                                                     -- of the table and of weir.usage
    next_page    bigint,                                                     -- the pages below this one are still to be read
    next_time    timestamptz,                                                -- the same for times, if an index leads to them; otherwise NULL
    resumed      boolean,                                                    -- the pass began where the last one had used up its budget
    rows_read    bigint,
    rows_failed  bigint,                                                     -- the mapping's SQL fails for them
    failure      text,                                                       -- why the latest pass had no result
    failed_since timestamptz,
    compared_at  timestamptz,                                                -- when the last pass with a result began
    result       jsonb,                                                      -- the fields of follow.Result
    next_edge    timestamptz,                                                -- the next end of a billing period that isn't learnt from the provider

    CONSTRAINT comparisons_pkey PRIMARY KEY (source, meter)
);
