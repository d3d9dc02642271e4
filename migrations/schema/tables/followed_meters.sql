-- The setting usage.tables, as weir.configure has applied it: a row for each meter of each table.
CREATE TABLE weir.followed_meters (
    source            text COLLATE "C" NOT NULL,
    meter             text COLLATE "C" NOT NULL,
    mapping           jsonb NOT NULL,
    began             timestamptz NOT NULL,                                  -- earlier events aren't billed
    mapped_from       timestamptz NOT NULL,                                  -- later events were recorded by this mapping
    unread            tstzrange,                                             -- the events that weir.catch_up has yet to compare with the recorded usage
    trusted_at        timestamptz,                                           -- when it was certain that none of those was billed; NULL: a person decides
    row_key           text,                                                  -- SQL that names a row
    relation          oid,                                                   -- the table, until a dump renumbers it
    columns           jsonb,                                                 -- the numbers of those that the mapping names, by their names
    digest            text,                                                  -- of the triggers' function
    remapped_at       timestamptz,                                           -- earlier events may have been billed otherwise than this mapping says
    earlier           jsonb,                                                 -- this row before then
    shared_from       timestamptz,                                           -- from here to remapped_at, weir.row_shares has all usage
    admitted          tstzrange,                                             -- the events that weir.find_admitted has yet to look at
    upgraded_at       timestamptz DEFAULT now(),                             -- until then a release without the comparison billed this meter; NULL: none did
    resolved          jsonb,                                                 -- the mapping's pieces that weir.resolve_mapping has spelt out
    special           jsonb,                                                 -- its weir.special_columns at that time
    misread           text,                                                  -- why triggers can't read what a SELECT does
    failed_row        text,                                                  -- if reading the existing rows has failed: a query for the row to blame, or ''
    backfilled_to     timestamptz,                                           -- since has made weir bill existing rows up to this time, which somebody else may have reported
    partitions        oid[] NOT NULL DEFAULT '{}'::oid[],                    -- weir.partition_files, when a relay last looked
    partition_lost_at timestamptz,                                           -- when a relay last found one of those gone

    CONSTRAINT followed_meters_pkey PRIMARY KEY (source, meter)
);
