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
        RAISE EXCEPTION 'weir.adopt_usage: this database isn''t a copy, since its usage was counted on this server: there is '
                        'nothing to adopt' USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    CREATE UNLOGGED TABLE weir.usage_adopted AS -- a publication FOR ALL TABLES would send a logged table's rows
    SELECT *, inserted_at < copied_at AS copied FROM weir.usage
     WHERE inserted_at >= copied_at OR NOT pg_visible_in_snapshot(xact, known.snapshot);
    SELECT count(*) FILTER (WHERE copied), count(*) FILTER (WHERE NOT copied) INTO uncounted, written_here FROM weir.usage_adopted;
    INSERT INTO weir.usage_partitions (name, lo, hi, newest, emptied_at, rows, value, meters)
    SELECT 'copied_' || known.cut, '1', '2', copied_at, clock_timestamp(), coalesce(sum(rows), 0), coalesce(sum(value), 0),
           coalesce(jsonb_object_agg(meter, jsonb_build_object('rows', rows, 'value', value)), '{}')
      FROM (SELECT meter, count(*) AS rows, coalesce(sum(round(value, least(scale(value), 20))), 0) AS value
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
