-- The last result of each audit.
CREATE TABLE weir.audits (
    kind    text COLLATE "C" NOT NULL,
    next_at timestamptz NOT NULL,                                            -- whoever moves it on makes the next audit
    at      timestamptz,                                                     -- when the last one began; NULL: none has ended yet
    result  json,

    CONSTRAINT audits_pkey PRIMARY KEY (kind)
);
