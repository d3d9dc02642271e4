CREATE TABLE IF NOT EXISTS weir.lane_facts (
    exporter text COLLATE "C" NOT NULL,
    mode     text COLLATE "C" NOT NULL,
    account  text COLLATE "C" NOT NULL,
    fact     text COLLATE "C" NOT NULL,
    value    text COLLATE "C" NOT NULL,
    CONSTRAINT lane_facts_pkey PRIMARY KEY (exporter, mode, account, fact, value)
);

ALTER TABLE weir.payers ADD COLUMN IF NOT EXISTS plain boolean;

DROP INDEX CONCURRENTLY IF EXISTS weir.payers_lane_idx;
CREATE INDEX CONCURRENTLY payers_lane_idx ON weir.payers (hashtext(exporter), noted_at) WHERE plain IS NULL;
