-- Notes who has paid for the overbilled rows of a pass, and takes back what one tenant was billed a second time.
--
-- A row that has gone without a DELETE and is inserted again gets an entry that repeats all of its earlier usage:
-- 60, 40, and then 100. A row that doubles has such an entry too, but no surplus. If its price then halves, it seems to
-- have one. So a repriced row is taken back only if its table was truncated.
CREATE OR REPLACE FUNCTION weir.take_back_repeats(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    moment       timestamptz := clock_timestamp();
    truncated_at timestamptz := weir.truncated_at(m);
BEGIN
    IF NOT EXISTS (SELECT FROM weir.row_differences WHERE pass = c.pass AND lacking < 0) THEN
        RETURN;
    END IF;
    WITH entries AS (
        SELECT key, at, u.tenant_key, u.dimensions, u.value, inserted_at, cause, offered,
               d.value AS row_value, -lacking AS surplus,
               u.value > 0 AND 2 * u.value = sum(u.value) OVER (PARTITION BY key, at ORDER BY inserted_at, u.ctid) AS repeats
          FROM weir.usage u
          JOIN weir.row_differences d USING (key, at)
         WHERE pass = c.pass AND lacking < 0 AND meter = m.meter AND pg_visible_in_snapshot(xact, c.snapshot)
    ), paid AS (
        SELECT key, at, jsonb_agg(jsonb_build_object('tenant_key', tenant_key, 'dimensions', dimensions, 'value', value)) AS payers
          FROM (SELECT key, at, tenant_key, dimensions, sum(value) AS value FROM entries GROUP BY 1, 2, 3, 4) sums
         WHERE value > 0
         GROUP BY key, at
    ), repeated AS (
        SELECT key, at, surplus
          FROM entries
         WHERE repeats AND offered IS NULL AND weir.is_identity(m, at) AND (cause = 'differs' OR cause = 'repriced' AND at <= truncated_at)
           AND (value = surplus OR value = row_value AND surplus % nullif(value, 0) = 0)
         GROUP BY key, at, surplus
        HAVING (min(inserted_at) < m.upgraded_at) IS NOT TRUE -- somebody may have refunded that by hand
    ), noted AS (
        UPDATE weir.row_differences d SET payers = p.payers FROM paid p WHERE (d.pass, d.key, d.at) = (c.pass, p.key, p.at)
    )
    INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
    SELECT m.source, m.meter, key, at, payers -> 0 ->> 'tenant_key', payers -> 0 -> 'dimensions', surplus, moment
      FROM repeated
      JOIN paid USING (key, at)
     WHERE jsonb_array_length(payers) = 1;

    PERFORM weir.record_changes(m.source, NULL, array_agg(r), moment, 'approved')
       FROM weir.repeated_usage t, weir.difference_readings(m, t.key, t.at, t.tenant_key, t.dimensions, -t.value) r
      WHERE (t.source, t.meter, t.taken_at) = (m.source, m.meter, moment)
      GROUP BY t.tenant_key, date_trunc('hour', t.at);
    DELETE FROM weir.row_differences d
     USING weir.repeated_usage t
     WHERE (t.source, t.meter, t.taken_at) = (m.source, m.meter, moment) AND (d.pass, d.key, d.at) = (c.pass, t.key, t.at);
END
$function$;
