CREATE TABLE IF NOT EXISTS weir.releases (
    at    timestamptz NOT NULL DEFAULT now(),
    whose text COLLATE "C" NOT NULL,
    CONSTRAINT releases_pkey PRIMARY KEY (at, whose)
);
