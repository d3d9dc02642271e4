-- Usage of followed tables that is set aside, since it can't be billed, or may not be meant. A relay deals with these:
--
--   locked    a lookup's table was locked, or weir.record_statement has met a relay's change
--   late      an old event, which may be the first of a backfill
--   pending   the change of a summed event. was has its readings for weir.measure_change, and data their difference
--   posted    the same, but the trigger has recorded that difference in advance
--   approved  the same, and a person says to believe the readings
--   moving    the same, and it bills nothing
--
-- It also has the old events that weir.record_events can't tell from repeats. Their source is '' and their reason
-- forgotten. data has the event, and usage its amount.
--
-- And it has the rows of the view weir.large_events. Their source is '' too, and their reasons begin with max_value.
CREATE TABLE weir.waiting_usage (
    id       bigint NOT NULL DEFAULT weir.next_id(),
    source   text COLLATE "C" NOT NULL,
    meter    text COLLATE "C" NOT NULL,
    reason   text NOT NULL,                                                  -- docs/billing/following.md lists the others
    usage    jsonb,                                                          -- a weir.reading; NULL if it isn't known
    was      jsonb,                                                          -- if the mapping has failed: some columns of the row before the change,
    data     jsonb,                                                          -- and after it; also if a lookup has found no tenant
    columns  jsonb,                                                          -- their numbers by their names, to follow a later renaming
    noted_at timestamptz NOT NULL DEFAULT clock_timestamp(),

    CONSTRAINT waiting_usage_pkey PRIMARY KEY (id)
);

CREATE INDEX waiting_usage_changes_idx ON weir.waiting_usage (noted_at, id)
        WHERE reason = ANY (ARRAY['posted', 'pending', 'approved', 'moving']);

CREATE INDEX waiting_usage_data_idx ON weir.waiting_usage USING hash (data);

CREATE INDEX waiting_usage_key_idx ON weir.waiting_usage USING hash ((usage ->> 'key') COLLATE "C");

CREATE INDEX waiting_usage_large_idx ON weir.waiting_usage (id)
        WHERE reason = ANY (ARRAY['max_value', 'max_value_billed', 'max_value_dismissed']);

CREATE INDEX waiting_usage_late_idx ON weir.waiting_usage (source) WHERE reason = 'late';

CREATE INDEX waiting_usage_locked_idx ON weir.waiting_usage (source) WHERE reason = 'locked';

CREATE INDEX waiting_usage_unread_idx ON weir.waiting_usage (source, meter, noted_at) WHERE columns IS NOT NULL;
