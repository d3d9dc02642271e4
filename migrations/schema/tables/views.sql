-- What weir knows of the tables behind the view of an attached source or a subscription. Each move of the view's cursor
-- updates it.
CREATE TABLE weir.views (
    view    text COLLATE "C" NOT NULL,                                       -- source_NAME or subscription_NAME
    mark    name NOT NULL,                                                   -- the column for the transaction that wrote a row
    tables  regclass[] NOT NULL DEFAULT '{}'::regclass[],                    -- those that have it, with their partitions
    names   text[] NOT NULL DEFAULT '{}'::text[],                            -- all that the tables have had, without those of partitions
    columns name[] NOT NULL DEFAULT '{}'::name[],                            -- those that the view reads
    guarded boolean,                                                         -- weir.guard has created its triggers
    writes  numeric,                                                         -- the tables' updated and deleted rows by Postgres' statistics, at first
    final   text,                                                            -- the condition under which a row is complete; NULL: always
    saved   text,                                                            -- the statements that undo weir.drop_view

    CONSTRAINT views_pkey PRIMARY KEY (view)
);
