-- +goose Up

-- +goose StatementBegin
-- Lets a database go on counting that was filled by a dump or a subscription: the transaction ids of the copied rows
-- mean nothing here. copied_at is between the latest row that came with the copy and the first one that was written
-- here.
--
-- Copied rows that were counted go: their windows came along. Those that weren't get this transaction's id, as if they
-- were written now.
CREATE OR REPLACE FUNCTION weir.adopt_usage(copied_at timestamp with time zone, OUT counted bigint, OUT uncounted bigint, OUT written_here bigint)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
DECLARE
    place  text := (SELECT s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || d.oid
                      FROM pg_control_system() s, pg_database d WHERE d.datname = current_database());
    known  weir.cursors;
    part   text;
BEGIN
    LOCK TABLE weir.usage IN ACCESS EXCLUSIVE MODE;
    SELECT * INTO STRICT known FROM weir.cursors WHERE source = 'usage' FOR UPDATE;
    IF NOT known.copied AND pg_snapshot_xmax(known.snapshot) <= pg_snapshot_xmax(pg_current_snapshot()) THEN
        RAISE EXCEPTION 'weir.adopt_usage: the usage was counted here: there is nothing to adopt' USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    CREATE TABLE weir.usage_adopted AS
    SELECT *, inserted_at < copied_at AS copied FROM weir.usage
     WHERE inserted_at >= copied_at OR NOT pg_visible_in_snapshot(xact, known.snapshot);
    SELECT count(*) FILTER (WHERE copied), count(*) FILTER (WHERE NOT copied) INTO uncounted, written_here FROM weir.usage_adopted;
    INSERT INTO weir.usage_partitions (name, lo, hi, newest, emptied_at, rows, value, meters)
    SELECT 'copied_' || known.cut, '1', '2', copied_at, clock_timestamp(), coalesce(sum(rows), 0), coalesce(sum(value), 0),
           coalesce(jsonb_object_agg(meter, jsonb_build_object('rows', rows, 'value', value)), '{}')
      FROM (SELECT meter, count(*) AS rows, sum(round(value, least(scale(value), 20))) AS value
              FROM weir.usage
             WHERE inserted_at < copied_at AND pg_visible_in_snapshot(xact, known.snapshot)
             GROUP BY meter) m
 RETURNING rows INTO counted;

    FOR part IN SELECT relid::regclass::text FROM pg_partition_tree('weir.usage') WHERE isleaf AND relid <> 'weir.usage_default'::regclass LOOP
        EXECUTE 'DROP TABLE ' || part;
    END LOOP;
    TRUNCATE weir.usage_default;
    DELETE FROM weir.usage_partitions WHERE hi IS NOT NULL AND emptied_at IS NULL;
    UPDATE weir.usage_partitions SET lo = '1', hi = '2', made_xact = DEFAULT WHERE hi IS NOT NULL; -- no transaction has the id 1
    UPDATE weir.usage_partitions SET rows = 0, value = 0 WHERE hi IS NULL;
    INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key, inserted_at)
    SELECT tenant_key, meter, value, at, dimensions, key, inserted_at FROM weir.usage_adopted;
    DROP TABLE weir.usage_adopted;
    UPDATE weir.cursors SET cut = cut + 1, snapshot = '3:3:', history = place, written_at = now() WHERE source = 'usage';
END
$function$;

-- Counts the rows of weir.usage that have one of contents, and happened between earliest and latest. Of those that
-- happened outside of named, it counts only the rows whose id or file weir may not know.
CREATE OR REPLACE FUNCTION weir.equal_usage(contents bigint[], earliest timestamp with time zone, latest timestamp with time zone, named tstzrange)
 RETURNS TABLE(content bigint, copies bigint)
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_nestloop TO 'off'
 SET jit TO 'off'
AS $function$
SELECT u.content, count(*)
  FROM (SELECT hash_record_extended(ROW (tenant_key, meter, round(value, least(scale(value), 20)), at, dimensions, key), 0) AS content
          FROM weir.usage
         WHERE at BETWEEN earliest AND latest
           AND (at <@ named OR inserted_at < (SELECT greatest(since, unnamed_until) FROM weir.usage_memory))) u
 WHERE u.content IN (SELECT unnest(contents))
 GROUP BY u.content
$function$;

-- Reads at most so many pages of the partitions below an id that aren't proved yet, and returns whether any are left. It
-- doesn't use the index by which cuts have found the rows. A partition that differs is read again after an hour.
CREATE OR REPLACE FUNCTION weir.prove_usage(counted xid8, pages bigint)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET enable_tidscan TO 'on'
 SET enable_sort TO 'off'
 SET jit TO 'off'
AS $function$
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
                      FROM (SELECT meter, count(*) AS rows, sum(round(value, least(scale(value), 20))) AS value, max(inserted_at) AS newest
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
$function$;

-- Empties the default partition if all its rows are counted and old, and returns whether it has. It never closes, so it is
-- proved and emptied under one lock, after which only READ COMMITTED sees all rows.
CREATE OR REPLACE FUNCTION weir.trim_default(counted xid8, keep interval)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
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
      FROM (SELECT meter, count(*) AS rows, sum(round(value, least(scale(value), 20))) AS value, max(inserted_at) AS newest, max(xact) AS xact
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
$function$;
-- +goose StatementEnd
