-- What a person was shown. weir.proofs has its items, until they are moved.
CREATE TABLE weir.previews (
    token   text COLLATE "C" NOT NULL,
    made_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    shown   jsonb NOT NULL,

    CONSTRAINT previews_pkey PRIMARY KEY (token)
);
