-- +goose Up

-- Which history of the database this is, as the relays know it. The row travels with the database: a promoted standby,
-- a restored backup or a copy finds a row here that names another server than the one it runs on.
CREATE TABLE weir.home (
    one          boolean PRIMARY KEY DEFAULT true,
    history      text NOT NULL,                              -- system identifier, timeline, and the database's oid
    tables       text NOT NULL,                              -- oids: an upgrade of the server keeps them, a dump doesn't
    name         text NOT NULL DEFAULT '',                   -- the configuration's word for this deployment
    seen_at      timestamptz,                                -- a relay was at work here then, about; NULL: none ever was
    since        timestamptz NOT NULL DEFAULT clock_timestamp(), -- the history is home since then; older rows came from elsewhere
    -- When other histories may have gone on without this one: what they sent then is not to be seen here.
    gaps         tstzmultirange NOT NULL DEFAULT '{}',
    adopted_as   text,                                       -- what the change was taken for
    adopted_by   text,                                       -- who decided, where it was a person
    adopt_reason text,

    CONSTRAINT home_one_check CHECK (one)
);

-- Here it begins, or began with the first row; and where rows were claimed, relays were at work.
INSERT INTO weir.home (history, tables, since, seen_at)
SELECT s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || d.oid,
       (SELECT string_agg(oid::text, ' ' ORDER BY relname COLLATE "C") FROM pg_catalog.pg_class
         WHERE oid IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass, 'weir.operations'::regclass)),
       coalesce((SELECT inserted_at FROM weir.outbox ORDER BY id LIMIT 1), clock_timestamp()),
       (SELECT clock_timestamp() FROM (SELECT lease_token FROM weir.deliveries ORDER BY id LIMIT 1) first WHERE lease_token > 0)
  FROM pg_catalog.pg_control_system() s, pg_catalog.pg_database d
 WHERE d.datname = current_database();
