CREATE TABLE IF NOT EXISTS weir.home (
    one          boolean PRIMARY KEY DEFAULT true,
    history      text NOT NULL,
    tables       text NOT NULL,
    name         text NOT NULL DEFAULT '',
    seen_at      timestamptz,
    since        timestamptz NOT NULL DEFAULT clock_timestamp(),
    gaps         tstzmultirange NOT NULL DEFAULT '{}',
    adopted_as   text,
    adopted_by   text,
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
 WHERE d.datname = current_database()
    ON CONFLICT DO NOTHING;
