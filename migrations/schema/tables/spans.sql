-- What is billed for each followed row that has a start and an end. A recorded level can be lowered but never raised,
-- so a row is billed in pieces, each under a key of its own. weir.is_new_row also notes some events here.
CREATE TABLE weir.spans (
    meter   text COLLATE "C" NOT NULL,
    key     text COLLATE "C" NOT NULL,
    seen    jsonb,                                                           -- the row's latest weir.reading
    seen_at timestamptz,
    pieces  jsonb,                                                           -- a weir.reading for each, the oldest first

    CONSTRAINT spans_pkey PRIMARY KEY (meter, key)
);

CREATE INDEX spans_until_idx ON weir.spans ((seen ->> 'until') COLLATE "C");
