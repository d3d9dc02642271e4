-- Which history of the database this is, as the relays know it. The row travels with the database: a promoted standby,
-- a restored backup or a copy finds a row here that names another server than the one it runs on.
CREATE TABLE weir.home (
    one          boolean NOT NULL DEFAULT true,
    history      text NOT NULL,                                              -- system identifier, timeline, and the database's oid
    tables       text NOT NULL DEFAULT '',                                   -- oids: an upgrade of the server keeps them, a dump doesn't
    name         text NOT NULL DEFAULT '',                                   -- the configuration's word for this deployment
    seen_at      timestamptz,                                                -- a relay was at work here then, about; NULL: none ever was
    since        timestamptz NOT NULL DEFAULT clock_timestamp(),             -- the history is home since then; older rows came from elsewhere

    -- When other histories may have gone on without this one: what they sent then is not to be seen here.
    gaps         tstzmultirange NOT NULL DEFAULT '{}'::tstzmultirange,
    adopted_as   text,                                                       -- what the change was taken for
    adopted_by   text,                                                       -- who decided, where it was a person
    adopt_reason text,
    written_at   timestamptz NOT NULL DEFAULT now(),
    copied       boolean NOT NULL GENERATED ALWAYS AS (weir.copied(written_at)) STORED,
    absent       tstzrange,
    destinations jsonb NOT NULL DEFAULT '{}'::jsonb,
    addresses    text[] NOT NULL DEFAULT '{}'::text[],                       -- each host:port in the URLs of recent relays, the latest first
    forked_after timestamptz,                                                -- seen_at as the latest adoption found it

    CONSTRAINT home_pkey PRIMARY KEY (one),
    CONSTRAINT home_one_check CHECK (one)
);
