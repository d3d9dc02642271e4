-- +goose Up

-- What the windows contained that are removed: with it, what is counted still adds up to the rows.
CREATE TABLE weir.past_windows (
    source    text COLLATE "C" NOT NULL,
    meter     text COLLATE "C" NOT NULL,
    windows   bigint NOT NULL,                               -- how many
    rows      bigint NOT NULL,
    value     numeric NOT NULL,
    total     numeric NOT NULL,                              -- this and the next, without last values: they don't add up
    emitted   numeric NOT NULL,
    corrected numeric NOT NULL,

    CONSTRAINT past_windows_pkey PRIMARY KEY (source, meter)
);

-- The windows that have emitted everything. A late row changes next_at, which has an index already.
CREATE INDEX windows_past_idx ON weir.windows (to_at) WHERE next_at IS NULL;

-- +goose StatementBegin
-- Removes up to 10,000 windows that ended before keep, the oldest first, and returns how many. Each has emitted
-- everything, and none of its items waits for the provider or for a person.
--
-- A window stays for at least 36 days, whatever keep says. A late row begins a removed window again, at its first
-- revision: providers refuse usage that is so old, and nothing is billed twice.
CREATE FUNCTION weir.trim_windows(keep interval) RETURNS integer
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    before  timestamptz := clock_timestamp() - greatest(keep, interval '36 days');
    removed integer;
BEGIN
    IF NOT EXISTS (SELECT FROM weir.windows WHERE next_at IS NULL AND to_at < before) THEN
        RETURN 0;
    END IF;
    WITH unsettled AS MATERIALIZED (
        SELECT o.tenant_key, regexp_match(o.subject_ref, '^([a-z0-9_]+?)/(.+?)/(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)/') AS named
          FROM (SELECT id FROM weir.deliveries WHERE open
                 UNION ALL
                SELECT id FROM weir.deliveries WHERE attention) d
          JOIN weir.outbox o ON o.id = d.id
         WHERE o.subject_kind = 'window'
    ), old AS MATERIALIZED (
        SELECT *
          FROM weir.windows w
         WHERE next_at IS NULL
           AND to_at < before
           AND NOT EXISTS (SELECT FROM unsettled u WHERE u.tenant_key = w.tenant_key AND u.named[1] = w.source AND u.named[2] = w.meter AND u.named[3]::timestamptz = w.from_at)
         ORDER BY to_at
         LIMIT 10000
           FOR UPDATE SKIP LOCKED
    ), gone AS (
        DELETE FROM weir.windows w
         USING old o
         WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (o.source, o.tenant_key, o.meter, o.from_at, o.dimensions)
     RETURNING w.*
    ), keys AS (
        DELETE FROM weir.seen s
         USING old o
         WHERE o.aggregate = 'unique'
           AND (s.source, s.tenant_key, s.meter, s.from_at, s.dimensions) = (o.source, o.tenant_key, o.meter, o.from_at, o.dimensions)
    ), noted AS (
        INSERT INTO weir.past_windows AS p (source, meter, windows, rows, value, total, emitted, corrected)
        SELECT source, meter, count(*), sum(rows), sum(value), coalesce(sum(total) FILTER (WHERE aggregate <> 'last'), 0),
               coalesce(sum(emitted) FILTER (WHERE aggregate <> 'last'), 0), sum(corrected)
          FROM gone
         GROUP BY source, meter
            ON CONFLICT (source, meter) DO UPDATE
           SET windows = p.windows + excluded.windows,
               rows = p.rows + excluded.rows,
               value = p.value + excluded.value,
               total = p.total + excluded.total,
               emitted = p.emitted + excluded.emitted,
               corrected = p.corrected + excluded.corrected
    )
    SELECT count(*) INTO removed FROM gone;
    RETURN removed;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.trim_windows FROM PUBLIC;
