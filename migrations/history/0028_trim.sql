-- +goose Up
-- +goose StatementBegin
-- Removes the rows that are older than keep, a partition at a time, and returns how many partitions it has emptied. No
-- partition goes before its rows are proved to be counted: where they aren't, it raises WE002.
--
-- It runs with the owner's rights, so it touches only what the catalog knows as a partition of weir.usage with the range
-- that weir.usage_partitions has, and whose transactions have all ended.
CREATE OR REPLACE FUNCTION weir.trim_usage(keep interval) RETURNS integer
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '50ms' AS $$
DECLARE
    counted bigint := (SELECT least(pg_snapshot_xmin(snapshot)::text::bigint, pg_snapshot_xmin(pg_current_snapshot())::text::bigint)
                         FROM weir.cursors WHERE source = 'usage');
    part    weir.usage_partitions;
    found   record;
    emptied integer := 0;
BEGIN
    -- Every transaction below the cursor's xmin has ended, and is counted.
    FOR part IN SELECT * FROM weir.usage_partitions p
                 WHERE newest IS NULL AND hi::text::bigint <= counted
                   AND EXISTS (SELECT FROM pg_inherits i JOIN pg_class c ON c.oid = i.inhrelid
                                 WHERE i.inhparent = 'weir.usage'::regclass AND c.relnamespace = 'weir'::regnamespace AND c.relname = p.name
                                   AND pg_get_expr(c.relpartbound, c.oid) = format('FOR VALUES FROM (%L) TO (%L)', p.lo, p.hi))
                 ORDER BY made_at LOOP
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

    FOR part IN SELECT * FROM weir.usage_partitions p
                 WHERE newest < clock_timestamp() - keep AND hi::text::bigint <= counted
                   AND EXISTS (SELECT FROM pg_inherits i JOIN pg_class c ON c.oid = i.inhrelid
                                 WHERE i.inhparent = 'weir.usage'::regclass AND c.relnamespace = 'weir'::regnamespace AND c.relname = p.name
                                   AND pg_get_expr(c.relpartbound, c.oid) = format('FOR VALUES FROM (%L) TO (%L)', p.lo, p.hi))
                 ORDER BY made_at LIMIT 100 LOOP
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

    -- The default partition never closes. It is proved and emptied under one lock, after which only READ COMMITTED sees all rows.
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RETURN emptied;
    END IF;
    BEGIN
        IF (SELECT xact::text::bigint < counted AND inserted_at < clock_timestamp() - keep
              FROM weir.usage_default ORDER BY xact DESC LIMIT 1) IS NOT TRUE THEN
            RETURN emptied;
        END IF;
        LOCK TABLE weir.usage_default IN SHARE MODE;
        SELECT sum(rows) AS rows, sum(value) AS value, max(newest) AS newest, max(xact)::text::bigint AS xact,
               jsonb_object_agg(meter, jsonb_build_object('rows', rows, 'value', value)) AS meters
          INTO found
          FROM (SELECT meter, count(*) AS rows, sum(value) AS value, max(inserted_at) AS newest, max(xact) AS xact
                  FROM weir.usage_default GROUP BY meter) m;
        IF (found.xact < counted AND found.newest < clock_timestamp() - keep) IS NOT TRUE THEN
            RETURN emptied;
        END IF;
        SELECT * INTO STRICT part FROM weir.usage_partitions WHERE name = 'usage_default';
        IF (part.rows, part.value) <> (found.rows, found.value) THEN
            RAISE EXCEPTION 'weir.%: % rows with a sum of % are there, % with a sum of % were counted', part.name, found.rows, found.value, part.rows, part.value
                USING ERRCODE = 'WE002', HINT = 'weir usage audit names the meters. The partition stays until this is settled.';
        END IF;
        LOCK TABLE weir.usage_default NOWAIT; -- to wait now could deadlock a reader that goes on to insert
        TRUNCATE weir.usage_default;
        UPDATE weir.usage_partitions SET rows = 0, value = 0 WHERE name = part.name;
        INSERT INTO weir.usage_partitions (name, lo, hi, newest, emptied_at, rows, value, meters) -- no transaction has the id 1
        VALUES ('default_' || extract(epoch FROM clock_timestamp()), '1', '2', found.newest, clock_timestamp(), found.rows, found.value, found.meters);
        RETURN emptied + 1;
    EXCEPTION WHEN lock_not_available THEN
        RETURN emptied;
    END;
END
$$;
-- +goose StatementEnd
