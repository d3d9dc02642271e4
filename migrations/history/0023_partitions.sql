-- +goose Up

-- +goose StatementBegin
-- Takes from everybody what default privileges gave them on a partition: rows are read and written through weir.usage.
CREATE FUNCTION weir.close_partition(part text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    grantee text;
BEGIN
    FOR grantee IN
        SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE c.relnamespace = 'weir'::regnamespace AND c.relname = part AND a.grantee <> c.relowner AND a.privilege_type <> 'SELECT'
    LOOP
        EXECUTE format('REVOKE INSERT, UPDATE, DELETE, TRUNCATE, REFERENCES, TRIGGER ON weir.%I FROM %s', part, grantee);
    END LOOP;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.extend_usage() RETURNS integer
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
        PERFORM weir.close_partition(part);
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
    RETURN emptied;
END
$$;
-- +goose StatementEnd

-- A relay writes what it has counted of a partition, and nothing else there.
-- +goose StatementBegin
DO $$
DECLARE
    relay text;
BEGIN
    PERFORM weir.close_partition(c.relname) FROM pg_inherits i JOIN pg_class c ON c.oid = i.inhrelid WHERE i.inhparent = 'weir.usage'::regclass;
    FOR relay IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE c.oid = 'weir.usage_partitions'::regclass AND a.privilege_type = 'UPDATE' AND a.grantee <> c.relowner
    LOOP
        EXECUTE format('REVOKE UPDATE ON weir.usage_partitions FROM %s', relay);
        IF relay <> 'PUBLIC' AND NOT has_column_privilege(relay::regrole, 'weir.outbox', 'order_key', 'INSERT') THEN -- producers have that, from default privileges here
            EXECUTE format('GRANT UPDATE (rows, value) ON weir.usage_partitions TO %s', relay);
        END IF;
    END LOOP;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM PUBLIC;
