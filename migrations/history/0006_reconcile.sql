CREATE INDEX IF NOT EXISTS suspects_named_idx ON weir.suspects (identity) WHERE identity IS NOT NULL AND settled_at IS NULL;

CREATE TABLE IF NOT EXISTS weir.polls (
    exporter text NOT NULL,
    meter    text NOT NULL,
    asked_at timestamptz NOT NULL DEFAULT '-infinity',
    page     text NOT NULL DEFAULT '',
    CONSTRAINT polls_pkey PRIMARY KEY (exporter, meter)
);

CREATE TABLE IF NOT EXISTS weir.proofs (
    preview     text NOT NULL,
    item_id     bigint NOT NULL,
    lease_token bigint NOT NULL,
    identity    bytea NOT NULL,
    to_state    text NOT NULL,
    why         text NOT NULL,
    made_at     timestamptz NOT NULL DEFAULT clock_timestamp(),
    CONSTRAINT proofs_pkey PRIMARY KEY (preview, item_id),
    CONSTRAINT proofs_to_state_check CHECK (to_state IN ('accepted', 'pending', 'rejected'))
);

CREATE TABLE IF NOT EXISTS weir.awaiting (
    id       bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    exporter text NOT NULL,
    mode     text NOT NULL,
    meter    text NOT NULL,
    customer text NOT NULL,
    hour     timestamptz NOT NULL,
    oldest   timestamptz NOT NULL,
    items    bigint[] NOT NULL
);

CREATE INDEX IF NOT EXISTS awaiting_bucket_idx ON weir.awaiting (exporter, mode, meter, customer, hour);
ALTER TABLE weir.reconcilers ADD COLUMN IF NOT EXISTS seen_until timestamptz NOT NULL DEFAULT '0001-01-01 00:00:00+00';

CREATE TABLE IF NOT EXISTS weir.acknowledgements (
    id          bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    at          timestamptz NOT NULL DEFAULT clock_timestamp(),
    actor       text NOT NULL,
    reason      text NOT NULL,
    exporter    text NOT NULL,
    mode        text NOT NULL,
    meter       text NOT NULL,
    customer    text NOT NULL,
    hour        timestamptz NOT NULL,
    expected    numeric NOT NULL,
    found       numeric NOT NULL,
    events      bigint NOT NULL,
    value       numeric NOT NULL,
    last_at     timestamptz,
    last_value  numeric,
    was_at      timestamptz,
    was_value   numeric,
    undone_at   timestamptz,
    undone_by   text,
    undo_reason text,
    CONSTRAINT acknowledgements_actor_check CHECK (actor <> ''),
    CONSTRAINT acknowledgements_reason_check CHECK (reason <> ''),
    CONSTRAINT acknowledgements_undone_check CHECK ((undone_at IS NULL) = (undone_by IS NULL)
                                                    AND (undone_at IS NULL) = (undo_reason IS NULL))
);
