-- One row a lane: whose turn it is to reconcile, and what it may read. A row instead of an advisory lock, since those
-- belong to a session, and poolers share sessions out.
CREATE TABLE weir.reconcilers (
    exporter          text COLLATE "C" NOT NULL,
    owner             text NOT NULL,                                         -- who had the last pass, for people
    passes            bigint NOT NULL DEFAULT 1,
    next_pass_at      timestamptz NOT NULL,                                  -- whoever moves it on has the pass
    reads             double precision NOT NULL,                             -- that the provider may be asked, at reads_at
    reads_at          timestamptz NOT NULL DEFAULT clock_timestamp(),
    seen_until        timestamptz NOT NULL DEFAULT '0001-01-01 00:00:00+00'::timestamptz, -- accepted_at up to which weir.awaiting holds them
    spent             jsonb NOT NULL DEFAULT '{}'::jsonb,
    clearing_until    timestamptz,
    invoices_next_at  timestamptz,                                           -- whoever moves it on compares the lane's invoices
    invoices_at       timestamptz,                                           -- when they were last compared completely
    invoices_problem  text,                                                  -- why the latest round was incomplete
    invoices_progress jsonb,                                                 -- where the next round continues
    lost_until        timestamptz,                                           -- the gaps of weir.home that had ended by then are compared
    lost_after        text[],                                                -- in the next gap, the meter and customer that were compared last
    allotment         bigint,                                                -- the reads that the provider allows in 30 days, by its invoices

    CONSTRAINT reconcilers_pkey PRIMARY KEY (exporter),
    CONSTRAINT reconcilers_reads_check CHECK (reads >= 0::double precision)
);
