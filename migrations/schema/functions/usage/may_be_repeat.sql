-- Reports whether an event could be billed twice if it were recorded now. It happened before since, so weir may have
-- forgotten its id.
--
-- The event of a sum or count is new if its tenant has no usage of the meter in that hour. The windows show that, if they
-- are complete: they aren't removed yet, no row from before since waits to be counted, and no other database has some.
--
-- It returns false for an invalid event, which weir.usage then refuses like any other.
CREATE OR REPLACE FUNCTION weir.may_be_repeat(event weir.reading, since timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    hour       constant timestamptz := date_bin('1 hour', event.at, '2000-01-01Z');
    aggregates constant text[] := ARRAY(SELECT aggregate FROM weir.meters WHERE meter = event.meter);
    counted    weir.cursors;
BEGIN
    IF NOT weir.measurable(event, lenient => false) OR (octet_length(event.meter) BETWEEN 1 AND 100) IS NOT TRUE THEN
        RETURN false;
    END IF;
    IF coalesce(event.value, 0) = 0 AND aggregates <> '{}' AND aggregates <@ '{sum}' THEN
        RETURN false;
    END IF;
    IF NOT aggregates <@ '{sum,count}' OR event.at < now() - interval '35 days' THEN -- weir.trim_windows keeps 36
        RETURN true;
    END IF;
    SELECT * INTO STRICT counted FROM weir.cursors WHERE source = 'usage';
    RETURN counted.copied OR counted.checked_as IS NOT NULL OR counted.twin IS NOT NULL
        OR EXISTS (SELECT FROM weir.tenants WHERE tenant_key = event.tenant_key)
        -- Transactions don't write in the order in which they begin, hence the margin.
        OR (SELECT inserted_at < since + interval '1 hour' FROM weir.usage
             WHERE xact >= pg_snapshot_xmin(counted.snapshot) ORDER BY xact LIMIT 1) IS TRUE
        OR EXISTS (SELECT FROM weir.windows
                    WHERE (source, tenant_key, meter) = ('usage', event.tenant_key, event.meter)
                      AND from_at >= hour AND from_at < hour + interval '1 hour')
        OR EXISTS (SELECT FROM weir.strays
                    WHERE (source, tenant_key, meter) = ('usage', event.tenant_key, event.meter)
                      AND from_at >= hour AND from_at < hour + interval '1 hour')
        OR EXISTS (SELECT FROM weir.written_off_strays
                    WHERE (tenant_key, meter) = (event.tenant_key, event.meter)
                      AND from_at >= hour AND from_at < hour + interval '1 hour');
END
$function$;
