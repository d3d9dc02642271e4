-- The mappings of features to meters under which relays have claimed items: a row for each feature of each distinct
-- mapping. An item stays with the meter of its first attempt, whatever the settings say later.
CREATE TABLE weir.mappings (
    exporter  text COLLATE "C" NOT NULL,
    feature   text COLLATE "C" NOT NULL,
    id        bigint NOT NULL,                                               -- a digest of the whole mapping, so it is the same in every database
    versions  text[] NOT NULL,                                               -- the mapping versions of the items that it sends
    rule      jsonb NOT NULL,                                                -- the meter, and whatever else the exporter needs to send the feature
    stored_at timestamptz NOT NULL DEFAULT now(),                            -- when the first relay began to claim under it
    used_at   timestamptz NOT NULL DEFAULT now(),                            -- when the latest one did

    CONSTRAINT mappings_pkey PRIMARY KEY (exporter, feature, id)
);
