-- Which meters a lane has asked the provider about, and when: whoever asks next begins with the one that has waited
-- longest.
CREATE TABLE weir.polls (
    exporter text COLLATE "C" NOT NULL,
    meter    text COLLATE "C" NOT NULL,                                      -- the provider's id
    asked_at timestamptz NOT NULL DEFAULT '-infinity'::timestamptz,
    page     text NOT NULL DEFAULT '',                                       -- the next page of an answer that isn't read to its end

    CONSTRAINT polls_pkey PRIMARY KEY (exporter, meter)
);
