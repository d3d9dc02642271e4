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
      FROM (SELECT meter, count(*) AS rows, coalesce(sum(round(value, least(scale(value), 20))), 0) AS value, max(inserted_at) AS newest, max(xact) AS xact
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
