-- What the windows contained that are removed: with it, what is counted still adds up to the rows. It also has the
-- rows that are in no window for another reason: those that were written off, and large events that aren't billed.
CREATE TABLE weir.past_windows (
    source    text COLLATE "C" NOT NULL,
    meter     text COLLATE "C" NOT NULL,
    windows   bigint NOT NULL,                                               -- how many
    rows      bigint NOT NULL,
    value     numeric NOT NULL,
    total     numeric NOT NULL,                                              -- this and the next, without last values: they don't add up
    emitted   numeric NOT NULL,
    corrected numeric NOT NULL,

    CONSTRAINT past_windows_pkey PRIMARY KEY (source, meter)
);
