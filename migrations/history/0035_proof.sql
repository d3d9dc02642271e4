-- +goose Up
-- An hour's partition may have hundreds of millions of rows. One statement over them would hold a snapshot for minutes,
-- while every cut leaves old versions of its windows behind. So a partition is proved in steps.
ALTER TABLE weir.usage_partitions
    ADD COLUMN proof    jsonb,       -- how far the steps have got, and what they have found: {file, page, newest, meters}
    ADD COLUMN drift    text,        -- how its rows differ from what was counted,
    ADD COLUMN drift_at timestamptz; -- and when that was last seen

-- +goose StatementBegin
-- The partitions whose transactions are all below an id. Its callers have the owner's rights, so it names only what the
-- catalog knows as a partition of weir.usage, with the range that weir.usage_partitions has.
CREATE FUNCTION weir.partitions_below(xact xid8) RETURNS SETOF text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT p.name
      FROM weir.usage_partitions p
      JOIN pg_class c ON c.relnamespace = 'weir'::regnamespace AND c.relname = p.name
      JOIN pg_inherits i ON i.inhrelid = c.oid AND i.inhparent = 'weir.usage'::regclass
     WHERE p.hi <= xact
       AND pg_get_expr(c.relpartbound, 0) = format('FOR VALUES FROM (%L) TO (%L)', p.lo, p.hi)
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Returns whether a partition's rows, which add up to meters, are those that cuts have counted. It notes a difference.
CREATE FUNCTION weir.compare_partition(part text, meters jsonb) RETURNS boolean
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    UPDATE weir.usage_partitions p
       SET proof = NULL,
           (drift, drift_at) = (
               SELECT format('%s rows with a sum of %s are there, %s with a sum of %s were counted', f.rows, f.value, p.rows, p.value), clock_timestamp()
                WHERE (f.rows, f.value) <> (p.rows, p.value))
      FROM (SELECT coalesce(sum((m.value ->> 'rows')::bigint), 0) AS rows, coalesce(sum((m.value ->> 'value')::numeric), 0) AS value
              FROM jsonb_each($2) m) f
     WHERE p.name = part
 RETURNING p.drift IS NULL
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Reads at most so many pages of the partitions below an id that aren't proved yet, and returns whether any are left. It
-- doesn't use the index by which cuts have found the rows. A partition that differs is read again after an hour.
CREATE FUNCTION weir.prove_usage(counted xid8, pages bigint) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_tidscan = on SET enable_sort = off SET jit = off AS $$
DECLARE
    part  weir.usage_partitions;
    leaf  regclass;
    page  bigint;
    rest  bigint;
    found record;
BEGIN
    FOR part IN SELECT * FROM weir.usage_partitions
                 WHERE newest IS NULL AND name = ANY (ARRAY(SELECT weir.partitions_below(counted)))
                   AND (drift_at > clock_timestamp() - interval '1 hour') IS NOT TRUE
                 ORDER BY drift_at NULLS FIRST, made_at
                   FOR UPDATE SKIP LOCKED LOOP
        leaf := format('weir.%I', part.name);
        EXECUTE format('LOCK TABLE %s IN ACCESS SHARE MODE', leaf);
        IF (part.proof ->> 'file')::oid <> pg_relation_filenode(leaf) THEN
            part.proof := NULL; -- the table was rewritten, and its rows are in other pages
        END IF;
        page := coalesce((part.proof ->> 'page')::bigint, 0);
        rest := greatest(pg_relation_size(leaf) / current_setting('block_size')::int - page, 0);
        EXECUTE format($read$
            SELECT greatest(max(newest), ($1 ->> 'newest')::timestamptz) AS newest,
                   coalesce(jsonb_object_agg(meter, jsonb_build_object('rows', rows, 'value', value)), '{}') AS meters
              FROM (SELECT meter, sum(rows) AS rows, sum(value) AS value, max(newest) AS newest
                      FROM (SELECT meter, count(*) AS rows, sum(value) AS value, max(inserted_at) AS newest
                              FROM %s
                             WHERE ctid >= '(%s,0)' AND ctid < '(%s,0)'
                             GROUP BY meter
                             UNION ALL
                            SELECT key, (value ->> 'rows')::bigint, (value ->> 'value')::numeric, NULL
                              FROM jsonb_each($1 -> 'meters')) steps
                     GROUP BY meter) m $read$, leaf, page, page + pages)
           INTO found USING part.proof;
        IF rest > pages THEN
            UPDATE weir.usage_partitions
               SET proof = to_jsonb(found) || jsonb_build_object('file', pg_relation_filenode(leaf), 'page', page + pages)
             WHERE name = part.name;
            RETURN true;
        END IF;
        pages := pages - rest;
        IF weir.compare_partition(part.name, found.meters) THEN
            UPDATE weir.usage_partitions SET newest = coalesce(found.newest, made_at), meters = found.meters WHERE name = part.name;
        END IF;
    END LOOP;
    RETURN false;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Empties the default partition if all its rows are counted and old, and returns whether it has. It never closes, so it is
-- proved and emptied under one lock, after which only READ COMMITTED sees all rows.
CREATE FUNCTION weir.trim_default(counted xid8, keep interval) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    found record;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed'
       OR (SELECT xact < counted AND inserted_at < clock_timestamp() - keep FROM weir.usage_default ORDER BY xact DESC LIMIT 1) IS NOT TRUE THEN
        RETURN false;
    END IF;
    LOCK TABLE weir.usage_default IN SHARE MODE;
    SELECT sum(rows) AS rows, sum(value) AS value, max(newest) AS newest, max(xact) AS xact,
           jsonb_object_agg(meter, jsonb_build_object('rows', rows, 'value', value)) AS meters
      INTO found
      FROM (SELECT meter, count(*) AS rows, sum(value) AS value, max(inserted_at) AS newest, max(xact) AS xact
              FROM weir.usage_default GROUP BY meter) m;
    IF (found.xact < counted AND found.newest < clock_timestamp() - keep) IS NOT TRUE THEN
        RETURN false;
    END IF;
    IF weir.compare_partition('usage_default', found.meters) IS NOT TRUE THEN
        RETURN false;
    END IF;
    LOCK TABLE weir.usage_default NOWAIT; -- to wait now could deadlock a reader that goes on to insert
    TRUNCATE weir.usage_default;
    UPDATE weir.usage_partitions SET rows = 0, value = 0 WHERE name = 'usage_default';
    INSERT INTO weir.usage_partitions (name, lo, hi, newest, emptied_at, rows, value, meters) -- no transaction has the id 1
    VALUES ('default_' || extract(epoch FROM clock_timestamp()), '1', '2', found.newest, clock_timestamp(), found.rows, found.value, found.meters);
    RETURN true;
EXCEPTION WHEN lock_not_available THEN
    RETURN false;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.partitions_below, weir.compare_partition, weir.prove_usage, weir.trim_default FROM PUBLIC;

-- +goose StatementBegin
-- Removes the rows that are older than keep, a partition at a time. It returns how many partitions it has emptied, or NULL
-- if it has more to read: call it again then. No partition goes before its rows are proved to be counted. Where they
-- aren't, weir.usage_partitions.drift says so, and the others go all the same.
--
-- THE ORDER: what reads comes before what locks. DROP keeps all producers waiting until the commit, so it comes last.
CREATE OR REPLACE FUNCTION weir.trim_usage(keep interval) RETURNS integer
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '50ms' AS $$
DECLARE
    -- Every transaction below it has ended, and is counted. NULL in a copy, where the same ids are given out again.
    counted xid8 := (SELECT least(pg_snapshot_xmin(snapshot), pg_snapshot_xmin(pg_current_snapshot()))
                       FROM weir.cursors
                      WHERE source = 'usage' AND NOT copied AND pg_snapshot_xmax(snapshot) <= pg_snapshot_xmax(pg_current_snapshot()));
    more    boolean := weir.prove_usage(counted, 16384);
    part    weir.usage_partitions;
    emptied integer := 0;
BEGIN
    IF NOT more THEN
        emptied := weir.trim_default(counted, keep)::int;
    END IF;
    FOR part IN SELECT * FROM weir.usage_partitions
                 WHERE newest < clock_timestamp() - keep AND name = ANY (ARRAY(SELECT weir.partitions_below(counted)))
                 ORDER BY emptied_at NULLS FIRST, made_at
                 LIMIT 100
                   FOR UPDATE SKIP LOCKED LOOP
        BEGIN
            IF part.emptied_at IS NULL THEN
                EXECUTE format('TRUNCATE weir.%I', part.name);
                UPDATE weir.usage_partitions SET emptied_at = clock_timestamp() WHERE name = part.name;
                emptied := emptied + 1;
            ELSIF NOT more THEN
                EXECUTE format('DROP TABLE weir.%I', part.name);
            END IF;
        EXCEPTION WHEN lock_not_available THEN -- the next call tries again
            EXIT WHEN part.emptied_at IS NOT NULL; -- producers would queue up behind each further DROP
        END;
    END LOOP;
    RETURN CASE WHEN NOT more THEN emptied END;
END
$$;
-- +goose StatementEnd
