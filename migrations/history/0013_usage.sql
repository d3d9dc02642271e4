-- +goose Up

-- Raw usage: one row for each thing that happened, written in the transaction in which it happened. weir counts the
-- rows into windows and bills those. A correction is a row with a negative value.
--
-- Rows are found by the transaction that wrote them, so the table is partitioned by it too. Times can't do that: they
-- are drawn when a row is written, and the row appears when its transaction commits. The defaults are stable functions,
-- since a volatile one would make COPY insert row by row.
CREATE TABLE weir.usage (
    tenant_key  text COLLATE "C" NOT NULL,                   -- the producer's name for its customer
    meter       text COLLATE "C" NOT NULL,                   -- what is measured: weir.meters.meter
    value       numeric NOT NULL DEFAULT 1,
    at          timestamptz NOT NULL DEFAULT now(),          -- when it happened
    dimensions  jsonb NOT NULL DEFAULT '{}',                 -- what a price may depend on: region, model, …
    key         text COLLATE "C",                            -- what a meter of unique things counts
    xact        xid8 NOT NULL DEFAULT pg_current_xact_id(),  -- the top-level transaction, in savepoints too; never set by a producer
    inserted_at timestamptz NOT NULL DEFAULT now(),          -- for people and retention; never for counting

    -- One row that can't be counted would stop all counting.
    CONSTRAINT usage_tenant_key_has_1_to_255_bytes CHECK (octet_length(tenant_key) BETWEEN 1 AND 255),
    CONSTRAINT usage_meter_has_1_to_100_bytes CHECK (octet_length(meter) BETWEEN 1 AND 100),
    CONSTRAINT usage_value_has_up_to_30_digits_and_20_decimals CHECK (abs(value) < 1e30 AND scale(value) <= 20),
    CONSTRAINT usage_at_is_in_2000_to_2199 CHECK (at >= '2000-01-01Z' AND at < '2200-01-01Z'),
    CONSTRAINT usage_dimensions_is_an_object_of_up_to_800_bytes CHECK (jsonb_typeof(dimensions) = 'object' AND octet_length(dimensions::text) <= 800),
    CONSTRAINT usage_key_has_up_to_255_bytes CHECK (octet_length(key) <= 255)
) PARTITION BY RANGE (xact);
CREATE INDEX usage_xact_idx ON weir.usage (xact);

-- Rows that no other partition takes: a producer never fails because one is missing.
CREATE TABLE weir.usage_default PARTITION OF weir.usage DEFAULT;

-- The partitions, and what was counted of each: the one half of the audit. Rows outlive their partition.
CREATE TABLE weir.usage_partitions (
    name       text COLLATE "C" PRIMARY KEY,                 -- of the table
    lo         xid8,                                         -- its transactions, from lo to below hi; NULL: the default partition
    hi         xid8,
    made_at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    made_xact  xid8 NOT NULL DEFAULT pg_snapshot_xmax(pg_current_snapshot()), -- the server's next transaction then: how fast ids are used
    rows       bigint NOT NULL DEFAULT 0,                    -- counted of it,
    value      numeric NOT NULL DEFAULT 0,                   -- and their sum
    newest     timestamptz,                                  -- insert time of its latest row. Set once nobody can write to it any more, and
    meters     jsonb,                                        -- what it has is proved to be counted: {meter: {rows, value}}
    emptied_at timestamptz,

    CONSTRAINT usage_partitions_range_check CHECK (lo < hi AND (lo IS NULL) = (hi IS NULL)),
    CONSTRAINT usage_partitions_rows_check CHECK (rows >= 0),
    CONSTRAINT usage_partitions_newest_check CHECK ((newest IS NULL) = (meters IS NULL) AND (newest IS NULL OR hi IS NOT NULL)),
    CONSTRAINT usage_partitions_emptied_check CHECK (emptied_at IS NULL OR newest IS NOT NULL)
);
INSERT INTO weir.usage_partitions (name) VALUES ('usage_default');

-- What has been counted: the transactions that the snapshot shows. A cut adds what became visible since, and moves the
-- cursor in the same transaction.
CREATE TABLE weir.cursors (
    source   text COLLATE "C" PRIMARY KEY,                   -- whose rows: usage
    cut      bigint NOT NULL DEFAULT 0,                      -- the fence: +1 at every cut
    snapshot pg_snapshot NOT NULL DEFAULT '3:3:',            -- 3 is the first id: nothing is counted yet
    rows     bigint NOT NULL DEFAULT 0,                      -- counted in all
    history  text NOT NULL,                                  -- whose transaction ids these are: as in weir.home
    cut_at   timestamptz NOT NULL DEFAULT clock_timestamp(),

    CONSTRAINT cursors_cut_check CHECK (cut >= 0),
    CONSTRAINT cursors_rows_check CHECK (rows >= 0)
);
INSERT INTO weir.cursors (source, history)
SELECT 'usage', s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || d.oid
  FROM pg_catalog.pg_control_system() s, pg_catalog.pg_database d
 WHERE d.datname = current_database();

-- How a meter counts, and where its windows are billed. A row holds for what happened from valid_from on, until the
-- next one of the meter. Usage of a meter without a row is counted, and held in weir.strays.
CREATE TABLE weir.meters (
    meter           text COLLATE "C" NOT NULL,               -- as in weir.usage
    valid_from      timestamptz NOT NULL DEFAULT '-infinity',
    aggregate       text NOT NULL,                           -- sum, count, last: of each window; max, unique: of each billing period
    width           interval NOT NULL DEFAULT '1 hour',      -- of a window
    every           interval NOT NULL DEFAULT '1 day',       -- an open window emits what it has gained this often
    grace           interval NOT NULL DEFAULT '2 minutes',   -- how long a window waits for late rows
    dimensions      text[] NOT NULL DEFAULT '{}',            -- that tell series apart; others don't count
    max_series      integer NOT NULL DEFAULT 1000,           -- of a tenant in a window; one that has more is held
    exporter        text COLLATE "C" NOT NULL DEFAULT 'stripe',
    account         text NOT NULL DEFAULT '',                -- destination_account,
    mode            text NOT NULL,                           -- mode and
    mapping_version text NOT NULL DEFAULT '1',               -- mapping_version of the items
    payload         jsonb NOT NULL DEFAULT '{}',             -- what their payloads hold besides: the provider's meter, or a feature
    needs_customer  boolean NOT NULL DEFAULT false,          -- true: held until weir.customers names one; false: the tenant_key will do

    CONSTRAINT meters_pkey PRIMARY KEY (meter, valid_from),
    CONSTRAINT meters_meter_has_1_to_100_plain_characters CHECK (meter COLLATE "C" ~ '^[!-~]{1,100}$'),
    CONSTRAINT meters_valid_from_is_a_full_hour CHECK (NOT isfinite(valid_from) AND valid_from < '2000-01-01Z' OR extract(epoch FROM valid_from) % 3600 = 0),
    CONSTRAINT meters_aggregate_check CHECK (aggregate IN ('sum', 'count', 'last', 'max', 'unique')),
    CONSTRAINT meters_width_divides_an_hour CHECK (width >= '1 minute' AND 3600 % extract(epoch FROM width) = 0),
    CONSTRAINT meters_every_is_a_minute_or_more CHECK (every >= '1 minute'),
    CONSTRAINT meters_grace_is_0_to_30_days CHECK (grace BETWEEN '0' AND '30 days'),
    CONSTRAINT meters_max_series_check CHECK (max_series > 0),
    CONSTRAINT meters_exporter_is_a_lowercase_word CHECK (exporter ~ '^[a-z][a-z0-9_]{0,62}$'),
    CONSTRAINT meters_account_has_up_to_255_plain_characters CHECK (account COLLATE "C" ~ '^[!-~]{0,255}$'),
    CONSTRAINT meters_mode_is_live_or_test CHECK (mode IN ('live', 'test')),
    CONSTRAINT meters_mapping_version_has_1_to_63_plain_characters CHECK (mapping_version COLLATE "C" ~ '^[!-~]{1,63}$'),
    CONSTRAINT meters_payload_is_an_object CHECK (jsonb_typeof(payload) = 'object')
);

-- The provider's customer of a tenant.
CREATE TABLE weir.customers (
    tenant_key text COLLATE "C" NOT NULL,
    exporter   text COLLATE "C" NOT NULL DEFAULT 'stripe',
    customer   text NOT NULL,

    CONSTRAINT customers_pkey PRIMARY KEY (tenant_key, exporter),
    CONSTRAINT customers_customer_has_1_to_100_characters CHECK (length(customer) BETWEEN 1 AND 100)
);

-- The seconds at which a tenant's billing period or price changes. No window reaches across one.
CREATE TABLE weir.edges (
    tenant_key text COLLATE "C" NOT NULL,
    at         timestamptz NOT NULL,

    CONSTRAINT edges_pkey PRIMARY KEY (tenant_key, at),
    CONSTRAINT edges_at_is_a_full_second CHECK (at >= '2000-01-01Z' AND at < '2200-01-01Z' AND extract(epoch FROM at) % 1 = 0)
);

-- The counted usage of one series: a tenant, a meter and dimensions. A window emits an item when it ends, and another
-- one for what came late; each carries the difference to those before it, under a revision of its own.
--
-- No index names a column that counting changes, next_at aside, which it leaves alone while a window is open: so the
-- updates are HOT.
CREATE TABLE weir.windows (
    source     text COLLATE "C" NOT NULL,                    -- weir.cursors.source
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    from_at    timestamptz NOT NULL,
    dimensions text COLLATE "C" NOT NULL,                    -- an object of strings, in jsonb's spelling
    to_at      timestamptz NOT NULL,                         -- infinity: a billing period whose end isn't known
    aggregate  text NOT NULL,                                -- as weir.meters had it
    rows       bigint NOT NULL,                              -- counted in it,
    value      numeric NOT NULL,                             -- and their sum: the other half of the audit
    total      numeric NOT NULL,                             -- what is billed: the sum, count, maximum, …
    last_at    timestamptz NOT NULL,                         -- when the latest of its usage happened
    emitted    numeric NOT NULL DEFAULT 0,                   -- of total, in items; of a last value, the one that was sent
    revision   integer NOT NULL DEFAULT 0,                   -- of the latest item; 0: none yet
    next_at    timestamptz,                                  -- emits then; NULL: nothing has changed since it did
    held       text,                                         -- why it doesn't

    CONSTRAINT windows_pkey PRIMARY KEY (source, tenant_key, meter, from_at, dimensions),
    CONSTRAINT windows_to_at_check CHECK (from_at < to_at),
    CONSTRAINT windows_last_at_check CHECK (last_at >= from_at),
    CONSTRAINT windows_rows_check CHECK (rows > 0),
    CONSTRAINT windows_revision_check CHECK (revision > 0 OR revision = 0 AND emitted = 0),
    CONSTRAINT windows_held_check CHECK (held IS NULL OR next_at IS NOT NULL)
) WITH (fillfactor = 50, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX windows_next_idx ON weir.windows (next_at) WHERE next_at IS NOT NULL;

-- The things that a meter of unique things has seen in a window.
CREATE TABLE weir.seen (
    source     text COLLATE "C" NOT NULL,
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    from_at    timestamptz NOT NULL,
    dimensions text COLLATE "C" NOT NULL,
    key        text COLLATE "C" NOT NULL,

    CONSTRAINT seen_pkey PRIMARY KEY (source, tenant_key, meter, from_at, dimensions, key)
);

-- Usage of meters that nobody has configured: counted, but in no window. The first cut after the meter is configured
-- moves it into windows. It keeps what any kind of meter needs.
CREATE TABLE weir.strays (
    source     text COLLATE "C" NOT NULL,
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    from_at    timestamptz NOT NULL,                         -- an hour, or the part of it after an edge
    dimensions text COLLATE "C" NOT NULL,                    -- as the rows have them
    key        text COLLATE "C" NOT NULL,                    -- '' where they have none
    to_at      timestamptz NOT NULL,
    rows       bigint NOT NULL,
    value      numeric NOT NULL,
    count      numeric NOT NULL,                             -- rows, less those that take one back
    max        numeric NOT NULL,
    last       numeric NOT NULL,                             -- the value at last_at
    last_at    timestamptz NOT NULL,

    CONSTRAINT strays_pkey PRIMARY KEY (source, meter, tenant_key, from_at, dimensions, key)
);

-- Requests to emit all usage of a tenant that was committed before them.
CREATE TABLE weir.flushes (
    id         bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    tenant_key text COLLATE "C" NOT NULL,
    asked_at   timestamptz NOT NULL DEFAULT clock_timestamp(),
    done_at    timestamptz,
    held       integer,                                      -- how many of the tenant's windows could not emit

    CONSTRAINT flushes_done_check CHECK ((done_at IS NULL) = (held IS NULL))
);
CREATE INDEX flushes_open_idx ON weir.flushes (id) WHERE done_at IS NULL;

-- +goose StatementBegin
CREATE FUNCTION weir.refuse_change() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RAISE EXCEPTION 'weir.%: rows are immutable', TG_TABLE_NAME
        USING ERRCODE = 'restrict_violation',
              HINT = 'Correct usage with a row that has a negative value. Partitions that are counted are removed by weir.';
END
$$;
-- +goose StatementEnd
CREATE TRIGGER immutable BEFORE UPDATE OR DELETE OR TRUNCATE ON weir.usage
    FOR EACH STATEMENT EXECUTE FUNCTION weir.refuse_change();

-- +goose StatementBegin
-- Makes partitions for the transactions of about a day ahead, each for about an hour, and returns how many. It waits
-- for nobody: where it can't have a lock at once it raises lock_not_available, and may be called again. Nobody may
-- write to a partition but through weir.usage.
CREATE FUNCTION weir.extend_usage() RETURNS integer
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '100ms' AS $$
DECLARE
    next   bigint := pg_snapshot_xmax(pg_current_snapshot())::text;
    lo     bigint;
    hourly bigint;
    made   integer := 0;
    part   text;
BEGIN
    SELECT max(p.hi::text::bigint) INTO lo FROM weir.usage_partitions p;
    -- By the ids since the newest partition that is ten minutes old.
    SELECT ceil((next - p.made_xact::text::bigint) * 3600 / extract(epoch FROM clock_timestamp() - p.made_at))
      INTO hourly
      FROM weir.usage_partitions p
     WHERE p.made_at < clock_timestamp() - interval '10 minutes'
     ORDER BY p.made_at DESC
     LIMIT 1;
    hourly := greatest(hourly, 100000);
    -- Ids that are in use, or will be before this commits, belong to the default partition.
    lo := greatest(lo, next + hourly / 10);
    WHILE lo < next + 24 * hourly LOOP
        part := 'usage_' || lo;
        EXECUTE format('CREATE TABLE weir.%I (LIKE weir.usage INCLUDING ALL)', part); -- PARTITION OF would lock out producers
        EXECUTE format('ALTER TABLE weir.usage ATTACH PARTITION weir.%I FOR VALUES FROM (%L) TO (%L)', part, lo, lo + hourly);
        INSERT INTO weir.usage_partitions (name, lo, hi) VALUES (part, lo::text::xid8, (lo + hourly)::text::xid8);
        lo := lo + hourly;
        made := made + 1;
    END LOOP;
    RETURN made;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Removes the rows that are older than keep, a partition at a time, and returns how many partitions it has emptied. No
-- partition goes before its rows are proved to be counted: where they aren't, it raises WE002.
--
-- Emptying one locks out nobody who writes, since nobody can write there any more. Dropping what is left locks
-- weir.usage, so that is only tried.
CREATE FUNCTION weir.trim_usage(keep interval) RETURNS integer
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '50ms' AS $$
DECLARE
    counted bigint := (SELECT pg_snapshot_xmin(snapshot)::text FROM weir.cursors WHERE source = 'usage');
    part    weir.usage_partitions;
    found   record;
    emptied integer := 0;
BEGIN
    -- Every transaction below the cursor's xmin has ended, and is counted.
    FOR part IN SELECT * FROM weir.usage_partitions WHERE newest IS NULL AND hi::text::bigint <= counted ORDER BY made_at LOOP
        EXECUTE format('SELECT coalesce(sum(rows), 0) AS rows, coalesce(sum(value), 0) AS value, max(newest) AS newest,
                               coalesce(jsonb_object_agg(meter, jsonb_build_object(''rows'', rows, ''value'', value)), ''{}'') AS meters
                          FROM (SELECT meter, count(*) AS rows, sum(value) AS value, max(inserted_at) AS newest FROM weir.%I GROUP BY meter) m', part.name)
           INTO found;
        IF (found.rows, found.value) IS DISTINCT FROM (part.rows, part.value) THEN
            RAISE EXCEPTION 'weir.%: % rows with a sum of % are there, % with a sum of % were counted', part.name, found.rows, found.value, part.rows, part.value
                USING ERRCODE = 'WE002', HINT = 'weir usage audit names the meters. The partition stays until this is settled.';
        END IF;
        UPDATE weir.usage_partitions SET newest = coalesce(found.newest, made_at), meters = found.meters WHERE name = part.name;
    END LOOP;

    FOR part IN SELECT * FROM weir.usage_partitions
                 WHERE newest < clock_timestamp() - keep AND to_regclass('weir.' || name) IS NOT NULL ORDER BY made_at LIMIT 100 LOOP
        BEGIN
            IF part.emptied_at IS NULL THEN
                EXECUTE format('TRUNCATE weir.%I', part.name);
                UPDATE weir.usage_partitions SET emptied_at = clock_timestamp() WHERE name = part.name;
                emptied := emptied + 1;
            ELSE
                EXECUTE format('DROP TABLE weir.%I', part.name);
            END IF;
        EXCEPTION WHEN lock_not_available THEN
            NULL; -- somebody reads it: the next call tries again
        END;
    END LOOP;
    RETURN emptied;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Lets a database go on counting that was copied to another server by a dump or a subscription: transaction ids begin
-- again there, and those of the copied rows mean nothing. copied_at is between the latest row that came with the copy
-- and the first one that was written here.
--
-- Copied rows that were counted go: their windows came along. Those that weren't get this transaction's id, as if they
-- were written now.
CREATE FUNCTION weir.adopt_usage(copied_at timestamptz, OUT counted bigint, OUT uncounted bigint, OUT written_here bigint)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '10s' AS $$
DECLARE
    place  text := (SELECT s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || d.oid
                      FROM pg_control_system() s, pg_database d WHERE d.datname = current_database());
    known  weir.cursors;
    part   text;
BEGIN
    LOCK TABLE weir.usage IN ACCESS EXCLUSIVE MODE;
    SELECT * INTO STRICT known FROM weir.cursors WHERE source = 'usage' FOR UPDATE;
    IF split_part(known.history, '/', 1) = split_part(place, '/', 1) THEN
        RAISE EXCEPTION 'weir.adopt_usage: the usage was counted on this server: there is nothing to adopt' USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    CREATE TABLE weir.usage_adopted AS
    SELECT *, inserted_at < copied_at AS copied FROM weir.usage
     WHERE inserted_at >= copied_at OR NOT pg_visible_in_snapshot(xact, known.snapshot);
    SELECT count(*) FILTER (WHERE copied), count(*) FILTER (WHERE NOT copied) INTO uncounted, written_here FROM weir.usage_adopted;
    INSERT INTO weir.usage_partitions (name, lo, hi, newest, emptied_at, rows, value, meters)
    SELECT 'copied_' || known.cut, '1', '2', copied_at, clock_timestamp(), coalesce(sum(rows), 0), coalesce(sum(value), 0),
           coalesce(jsonb_object_agg(meter, jsonb_build_object('rows', rows, 'value', value)), '{}')
      FROM (SELECT meter, count(*) AS rows, sum(value) AS value
              FROM weir.usage
             WHERE inserted_at < copied_at AND pg_visible_in_snapshot(xact, known.snapshot)
             GROUP BY meter) m
 RETURNING rows INTO counted;

    FOR part IN SELECT relid::regclass::text FROM pg_partition_tree('weir.usage') WHERE isleaf AND relid <> 'weir.usage_default'::regclass LOOP
        EXECUTE 'DROP TABLE ' || part;
    END LOOP;
    TRUNCATE weir.usage_default;
    DELETE FROM weir.usage_partitions WHERE hi IS NOT NULL AND emptied_at IS NULL;
    UPDATE weir.usage_partitions SET lo = '1', hi = '2' WHERE hi IS NOT NULL; -- no transaction has this id
    UPDATE weir.usage_partitions SET rows = 0, value = 0 WHERE hi IS NULL;
    INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key, inserted_at)
    SELECT tenant_key, meter, value, at, dimensions, key, inserted_at FROM weir.usage_adopted;
    DROP TABLE weir.usage_adopted;
    UPDATE weir.cursors SET cut = cut + 1, snapshot = '3:3:', history = place WHERE source = 'usage';
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Returns when all usage of the tenant that was committed before the call is in the outbox. Call it before a
-- subscription is cancelled or a price changes. It commits, so it can't be called in a transaction: usage of that
-- transaction couldn't be seen by others.
--
-- A procedure that commits has no search_path of its own, so each name has its schema.
CREATE PROCEDURE weir.flush_usage(tenant text, patience interval DEFAULT '1 minute')
LANGUAGE plpgsql AS $$
DECLARE
    request bigint;
    held    integer;
    began   timestamptz := pg_catalog.clock_timestamp();
BEGIN
    INSERT INTO weir.flushes (tenant_key) VALUES (tenant) RETURNING id INTO request;
    COMMIT;
    LOOP
        SELECT f.held INTO held FROM weir.flushes f WHERE f.id OPERATOR(pg_catalog.=) request;
        COMMIT;
        EXIT WHEN held IS NOT NULL;
        IF pg_catalog.clock_timestamp() OPERATOR(pg_catalog.>) (began OPERATOR(pg_catalog.+) patience) THEN
            RAISE EXCEPTION 'weir.flush_usage: no relay has counted the usage within %', patience
                USING ERRCODE = 'query_canceled', HINT = 'weir usage status says how far it is counted.';
        END IF;
        PERFORM pg_catalog.pg_sleep(0.01);
        COMMIT;
    END LOOP;
    IF held OPERATOR(pg_catalog.>) 0 THEN
        RAISE EXCEPTION 'weir.flush_usage: % of the tenant''s windows are held', held
            USING ERRCODE = 'WE003', HINT = 'weir usage status says why.';
    END IF;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM PUBLIC;
