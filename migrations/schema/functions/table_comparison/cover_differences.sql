-- Lets the usage of vanished rows cover unbilled rows, which may only have got a new key or a new time. If row 1 was
-- billed 100 and is gone, and row 501 has its time and says 120, then only 20 are lacking.
CREATE OR REPLACE FUNCTION weir.cover_differences(pass_id uuid)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    -- The rows of a time add up, even if they have taken each other's keys.
    UPDATE weir.row_differences
       SET lacking = 0
     WHERE pass = pass_id AND cause <> 'late_price'
       AND at IN (SELECT at FROM weir.row_differences WHERE pass = pass_id AND cause <> 'late_price' GROUP BY at HAVING sum(lacking) = 0);

    WITH unbilled AS (
        SELECT * -- A row that has usage, and alone differs at its time, has kept its key.
          FROM (SELECT key, at, value, lacking, lacking <> value AND count(*) OVER (PARTITION BY at) = 1 AS kept_key
                  FROM weir.row_differences
                 WHERE pass = pass_id AND cause IN ('differs', 'earlier_settings', 'moved_column')) differing
         WHERE lacking > 0 OR value < 0
    ), vanished AS (
        SELECT key, at, -lacking AS billed FROM weir.row_differences WHERE pass = pass_id AND cause = 'vanished'
    ), by_time AS ( -- A row that lacks exactly what a vanished one was billed comes first.
        SELECT u.key, u.at, weir.clamp(spare.billed - (sum(lacking) OVER earlier - lacking), 0, lacking) AS covered
          FROM unbilled u
          JOIN (SELECT at, sum(billed) AS billed FROM vanished GROUP BY at, sign(billed)) spare
            ON (spare.at, sign(spare.billed)) = (u.at, sign(lacking))
          LEFT JOIN (SELECT DISTINCT at, billed FROM vanished) twin ON (twin.at, twin.billed) = (u.at, lacking)
         WHERE twin.at IS NOT NULL OR NOT kept_key
        WINDOW earlier AS (PARTITION BY u.at, sign(lacking) ORDER BY twin.at IS NULL, length(u.key), u.key)
    ), by_key AS ( -- With another time and another value, a row is a new one.
        SELECT key, u.at, lacking AS covered
          FROM unbilled u
          JOIN vanished v USING (key)
         WHERE billed = lacking AND NOT EXISTS (SELECT FROM by_time t WHERE t.at = v.at)
    )
    UPDATE weir.row_differences d
       SET lacking = lacking - weir.clamp(covered, 0, lacking)
      FROM (SELECT key, at, sum(covered) AS covered FROM (TABLE by_time UNION ALL TABLE by_key) both_ways GROUP BY key, at) r
     WHERE (d.pass, d.key, d.at) = (pass_id, r.key, r.at);

    DELETE FROM weir.row_differences WHERE pass = pass_id AND (cause = 'vanished' OR lacking = 0 AND offered IS NULL);
END
$function$;
