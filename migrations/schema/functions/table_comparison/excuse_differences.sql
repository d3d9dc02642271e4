-- Drops the differences of rows that have changed during a pass, that wait, or that differ on purpose.
-- It is one statement, so that it sees a change either while it waits or after it is billed.
CREATE OR REPLACE FUNCTION weir.excuse_differences(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    trimmed timestamptz := (SELECT max(newest) FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
BEGIN
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause = 'repriced' AND (value = 0 OR lacking > 0);

    -- A stream that gets its quantity while its plan is paused looks like a row whose price came late. Few rows do that.
    IF weir.has_lookup(m.mapping ->> 'where') AND c.result ->> 'unpriced' IS NULL
       AND (SELECT count(*) FROM weir.row_differences WHERE pass = c.pass AND cause = 'late_price') BETWEEN 1 AND 9 THEN
        DELETE FROM weir.row_differences d
         USING weir.compared_rows r
         WHERE d.pass = c.pass AND cause = 'late_price' AND offered IS NULL AND (r.pass, r.key) = (d.pass, d.key)
           AND NOT EXISTS (SELECT FROM weir.row_notes n
                            WHERE (n.meter, n.key, note) = (m.meter, r.key, 'unpriced') AND n.xmin = r.written_by);
    END IF;

    IF NOT EXISTS (SELECT FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished') THEN
        RETURN;
    END IF;
    WITH differences AS (
        SELECT * FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished'
    ), meant AS (
        SELECT key, row_at AS at
          FROM weir.row_notes
         WHERE meter = m.meter AND starts_with(key, m.source || ':')
           AND (note IN ('moving', 'decided') OR note = 'ahead' AND noted_at <= trimmed)
    ), excused AS (
        SELECT key FROM weir.usage
         WHERE xact >= pg_snapshot_xmin(c.snapshot) AND NOT pg_visible_in_snapshot(xact, c.snapshot) AND meter = m.meter
         UNION ALL
        SELECT unnest(ARRAY[usage ->> 'key', was -> 0 ->> 'key']) FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND NOT usage ? 'compared'
         UNION ALL
        SELECT key FROM meant
         UNION ALL -- the surplus is that of a deleted row: see weir.match_reinserted
        SELECT d.key FROM differences d JOIN weir.deleted_rows g USING (key, at, tenant_key) WHERE meter = m.meter AND lacking < 0
         UNION ALL
        SELECT key FROM differences
         WHERE lacking < 0 AND NOT weir.is_identity(m, at) AND at <= (SELECT greatest(weir.truncated_at(m), m.partition_lost_at))
         UNION ALL -- such a row has got a new key since
        SELECT key FROM differences
         WHERE at IN (SELECT at FROM meant
                       WHERE NOT EXISTS (SELECT FROM weir.compared_rows r WHERE (r.pass, r.key) = (c.pass, meant.key)))
         UNION ALL
        SELECT d.key
          FROM differences d
          JOIN weir.row_shares s ON (s.meter, s.key, s.row_at) = (m.meter, d.key, d.at)
         GROUP BY d.key, d.at, d.cause
        HAVING bool_or(s.tenant_key IS NULL OR s.noted_at > c.began_at)
            OR bool_or(s.at <> d.at AND s.value <> 0) -- its time has moved, but what was invoiced stays
            OR sum(s.value) <> 0 AND d.at < c.rows_from -- its usage may be trimmed
            OR sum(s.value) <> sum(s.seen) AND d.cause NOT IN ('late_price', 'repriced') -- a change wasn't billed
    )
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished' AND key IN (TABLE excused);
END
$function$;
