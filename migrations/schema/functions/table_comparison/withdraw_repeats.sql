-- Old rows that are moved look like a backfill, so their second bill waits for a person. This withdraws it where the
-- row's usage already adds up to its value, and lists it like any other repeat.
CREATE OR REPLACE FUNCTION weir.withdraw_repeats(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    moment timestamptz := clock_timestamp();
BEGIN
    IF NOT EXISTS (SELECT FROM weir.waiting_usage WHERE (source, meter) = (m.source, m.meter) AND reason IN ('late', 'old')) THEN
        RETURN;
    END IF;
    WITH inserted AS MATERIALIZED (
        SELECT id, usage ->> 'key' AS key, (usage ->> 'at')::timestamptz AS at, usage ->> 'tenant_key' AS tenant_key,
               usage -> 'dimensions' AS dimensions, (usage ->> 'value')::numeric AS value
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND reason IN ('late', 'old') AND was IS NULL
           AND (noted_at < m.upgraded_at) IS NOT TRUE
    ), billed AS (
        SELECT key, at, tenant_key, sum(value) AS value
          FROM weir.usage
         WHERE meter = m.meter AND at >= c.rows_from AND key IN (SELECT key FROM inserted)
         GROUP BY key, at, tenant_key
    ), withdrawn AS (
        DELETE FROM weir.waiting_usage w
         USING inserted i JOIN billed USING (key, at, tenant_key, value)
         WHERE w.id = i.id AND i.value > 0
           AND (i.key, i.at, i.value) IN (SELECT key, at, value FROM weir.compared_rows WHERE pass = c.pass)
     RETURNING i.*
    )
    INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
    SELECT m.source, m.meter, key, at, min(tenant_key), min(dimensions::text)::jsonb, sum(value), moment
      FROM withdrawn
     GROUP BY key, at;
END
$function$;
