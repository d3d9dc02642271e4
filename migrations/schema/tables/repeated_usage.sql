-- What weir has withheld or taken back, because a billed row of a followed table was deleted and inserted again.
CREATE TABLE weir.repeated_usage (
    source      text COLLATE "C" NOT NULL,
    meter       text COLLATE "C" NOT NULL,
    key         text COLLATE "C" NOT NULL,
    at          timestamptz NOT NULL,
    tenant_key  text COLLATE "C" NOT NULL,
    dimensions  jsonb NOT NULL,
    value       numeric NOT NULL,
    taken_at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    rebilled_at timestamptz,                                                 -- when a person has undone that

    CONSTRAINT repeated_usage_pkey PRIMARY KEY (source, meter, taken_at, key, at)
);
