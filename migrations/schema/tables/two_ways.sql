-- The meters whose events seem to be recorded in two ways, or did once: see weir.notice_two_ways(). While since is set,
-- the tenants' windows of the meter are held, and weir.usage keeps its rows.
CREATE TABLE weir.two_ways (
    meter       text COLLATE "C" NOT NULL,
    since       timestamptz,                                                 -- the answer covers what was recorded from then on; NULL: nothing is asked
    tables      text[] NOT NULL DEFAULT '{}'::text[],                        -- followed for the meter when weir asked; the cure may be to remove one
    answered_to timestamptz NOT NULL DEFAULT '-infinity'::timestamptz,       -- what was recorded earlier is settled; infinity: the events are different
    tenants     text[],                                                      -- most of whose events have a partner; NULL: an earlier release has asked about all

    CONSTRAINT two_ways_pkey PRIMARY KEY (meter)
);
