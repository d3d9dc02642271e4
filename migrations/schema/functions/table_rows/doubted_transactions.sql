-- Returns the transactions that an aggregation pass must leave uncounted, since their usage may take the place of rows
-- that have gone. That ends when weir.remember_billed_rows has seen them. It records what they replace in the same
-- transaction, so a pass counts both or neither, and no provider gets what is in doubt.
CREATE OR REPLACE FUNCTION weir.doubted_transactions()
 RETURNS xid8[]
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    counted pg_snapshot;
    judged  pg_snapshot;
    judge   xid; -- its own usage is the verdict
BEGIN
    IF NOT EXISTS (SELECT FROM weir.followed_meters WHERE partitions <> '{}' OR (SELECT max(deleted_at) FROM weir.deleted_rows) IS NOT NULL) THEN
        RETURN '{}';
    END IF;
    SELECT c.snapshot, coalesce(b.snapshot, '1:1:'), b.xmin INTO counted, judged, judge
      FROM weir.cursors c LEFT JOIN weir.billed_rows_cursor b ON true WHERE source = 'usage';
    RETURN ARRAY(
        WITH meters AS MATERIALIZED (
            SELECT source, meter, mapping, weir.truncated_at(m), mapping @> '{"reinserted": "adds"}' AS adds,
                   CASE WHEN NOT partitions <@ weir.partition_files(relation) THEN now() ELSE partition_lost_at END AS lost_at
              FROM weir.followed_meters m WHERE mapping ->> 'kind' IN ('sum', 'count', 'period_counters')
        )
        SELECT DISTINCT xact
          FROM (SELECT * FROM weir.usage WHERE xact >= greatest(pg_snapshot_xmax(counted), pg_snapshot_xmin(judged))
                   AND xact < pg_snapshot_xmax(pg_current_snapshot())
                 UNION ALL
                SELECT * FROM weir.usage WHERE xact = ANY (ARRAY(SELECT pg_snapshot_xip(counted)))) u
          JOIN meters m ON m.meter = u.meter AND starts_with(key, source || ':'), weir.row_time(mapping, key, at) row_at
         WHERE value > 0 AND NOT pg_visible_in_snapshot(xact, judged) AND xact::xid IS DISTINCT FROM judge
           AND (row_at <= truncated_at OR weir.may_be_lost(row_at, inserted_at, lost_at)
                OR (SELECT true FROM weir.deleted_rows d
                     WHERE (d.at, d.meter, d.key) = (row_at, m.meter, u.key) AND deleted_at <= inserted_at LIMIT 1)
                OR NOT adds AND (SELECT true FROM weir.deleted_rows d WHERE (d.at, d.meter) = (row_at, m.meter) AND d.key <> u.key LIMIT 1)));
END
$function$;
