-- Surpluses at the provider that a person has acknowledged: what each added to weir.buckets, and how to undo it.
CREATE TABLE weir.acknowledgements (
    id          bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    at          timestamptz NOT NULL DEFAULT clock_timestamp(),
    actor       text NOT NULL,
    reason      text NOT NULL,
    exporter    text NOT NULL,
    mode        text NOT NULL,
    meter       text NOT NULL,
    customer    text NOT NULL,
    hour        timestamptz NOT NULL,
    expected    numeric NOT NULL,                                            -- by what weir had sent
    found       numeric NOT NULL,                                            -- in the provider's books
    events      bigint NOT NULL,                                             -- added to the bucket, as value is
    value       numeric NOT NULL,
    last_at     timestamptz,                                                 -- the bucket's latest value afterwards,
    last_value  numeric,
    was_at      timestamptz,                                                 -- and before
    was_value   numeric,
    undone_at   timestamptz,
    undone_by   text,
    undo_reason text,
    item_id     bigint,                                                      -- whose value from a lost history is the surplus

    CONSTRAINT acknowledgements_pkey PRIMARY KEY (id),
    CONSTRAINT acknowledgements_actor_check CHECK (actor <> ''),
    CONSTRAINT acknowledgements_reason_check CHECK (reason <> ''),
    CONSTRAINT acknowledgements_undone_check CHECK ((undone_at IS NULL) = (undone_by IS NULL)
        AND (undone_at IS NULL) = (undo_reason IS NULL))
);
