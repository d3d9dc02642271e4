-- Usage of followed tables that is set aside, since it can't be billed, or may not be meant.
CREATE TABLE weir.waiting_usage (
    id       bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    source   text COLLATE "C" NOT NULL,
    meter    text COLLATE "C" NOT NULL,
    reason   text NOT NULL,                                                  -- docs/following.md lists them
    usage    jsonb,                                                          -- a weir.reading; NULL if it isn't known
    was      jsonb,                                                          -- if the mapping has failed: some columns of the row before the change (if remapped: its new value),
    data     jsonb,                                                          -- and after it; also if a lookup has found no tenant
    columns  jsonb,                                                          -- their numbers by their names, to follow a later renaming
    noted_at timestamptz NOT NULL DEFAULT clock_timestamp(),

    CONSTRAINT waiting_usage_pkey PRIMARY KEY (id)
);

CREATE INDEX waiting_usage_data_idx ON weir.waiting_usage USING hash (data);

CREATE INDEX waiting_usage_key_idx ON weir.waiting_usage USING hash ((usage ->> 'key') COLLATE "C");
