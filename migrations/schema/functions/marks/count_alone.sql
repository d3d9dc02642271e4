-- Counts a row for one source, and leaves its table as it is. The statement write updates or inserts the row with the
-- mark $2, and may read saved as $1. It is undone once the view has shown the row. The usage waits in weir.strays, from
-- where the next pass takes it to its windows. The caller has locked the source's cursor.
--
-- If the view makes several rows of a changed one, only those count that differ from before. To show those, the
-- statement revert gives the row the values of was, and returns whether it has them.
--
-- A row that can't be inserted has no write. The query unwritten, with the same parameters, then stands for the view.
CREATE OR REPLACE FUNCTION weir.count_alone(source text, write text, saved jsonb, revert text, was jsonb, unwritten text DEFAULT NULL::text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_column
DECLARE
    unused CONSTANT xid8 := '9223372036854775807';
    query  CONSTANT text := format('SELECT ARRAY(SELECT ROW(tenant_key, meter, round(value, least(scale(value), 20)), at, coalesce(dimensions, ''{}''), coalesce(key, ''''),
                                                            xact, now())::weir.usage FROM (%s) v WHERE xact = $2)',
                                   coalesce(unwritten, format('TABLE weir.%I', 'source_' || source)));
    shown  weir.usage[];
    former weir.usage[];
    exact  boolean;
    series text;
    u      weir.usage;
BEGIN
    BEGIN
        IF write IS NOT NULL THEN
            EXECUTE write USING saved, unused;
        ELSE
            SET LOCAL row_security = off; -- the caller reads the tables, and a policy must not hide a part of the usage
        END IF;
        EXECUTE query INTO shown USING saved, unused;
        IF write IS NULL AND shown = '{}' THEN
            RAISE EXCEPTION 'weir.source_% shows no usage for a saved row: the view leaves it out, or joins a row that is gone', count_alone.source
                USING ERRCODE = 'check_violation';
        END IF;
        IF was IS NOT NULL AND cardinality(shown) > 1 THEN
            EXECUTE revert INTO exact USING was, unused;
            IF exact IS NOT TRUE THEN
                RAISE EXCEPTION 'weir.source_% makes several rows of a changed one, and weir can''t tell which are billed', count_alone.source
                    USING ERRCODE = 'check_violation';
            END IF;
            EXECUTE query INTO former USING saved, unused;
            shown := ARRAY(SELECT r::weir.usage FROM (SELECT * FROM unnest(shown) EXCEPT ALL SELECT * FROM unnest(former)) r);
        END IF;
        RAISE SQLSTATE 'WEUND';
    EXCEPTION WHEN SQLSTATE 'WEUND' THEN
        NULL;
    END;
    FOREACH u IN ARRAY shown LOOP
        IF (octet_length(u.tenant_key) BETWEEN 1 AND 255 AND octet_length(u.meter) BETWEEN 1 AND 100 AND abs(u.value) < 1e30
            AND u.at >= '2000-01-01Z' AND u.at < '2200-01-01Z' AND octet_length(u.key) <= 255
            AND jsonb_typeof(u.dimensions) = 'object' AND octet_length(u.dimensions::text) <= 800) IS NOT TRUE THEN
            RAISE EXCEPTION 'weir.source_% shows a row without a valid tenant, meter, value, time, key or dimensions', count_alone.source
                USING ERRCODE = 'check_violation';
        END IF;
        series := u.dimensions::text;
        IF u.meter IN (SELECT meter FROM weir.weighted_meters) THEN -- a stray has one level, so spaces keep them apart
            SELECT coalesce(max(dimensions) || ' ', series) INTO series
              FROM weir.strays
             WHERE (source, meter, tenant_key, rtrim(dimensions), key) = (count_alone.source, u.meter, u.tenant_key, series, u.key)
               AND from_at BETWEEN date_bin('1 hour', u.at, '2000-01-01Z') AND u.at;
        END IF;
        INSERT INTO weir.strays AS s (source, tenant_key, meter, from_at, dimensions, key, to_at, rows, value, count, max, last, last_at)
        SELECT count_alone.source, u.tenant_key, u.meter,
               greatest(began, p.since, (SELECT max(moved_at) FROM weir.windows WHERE (tenant_key, meter) = (u.tenant_key, u.meter) AND moved_at <= u.at)),
               series, u.key, least(began + width, p.until), 1, u.value, CASE WHEN u.value < 0 THEN -1 ELSE 1 END, u.value, u.value, u.at
          FROM coalesce((SELECT m.width FROM weir.meters m WHERE meter = u.meter AND valid_from <= u.at ORDER BY valid_from DESC LIMIT 1), '1 hour') width,
               date_bin(width, u.at, '2000-01-01Z') began,
               weir.period(u.tenant_key, u.meter, u.at) p
            ON CONFLICT (source, meter, tenant_key, from_at, dimensions, key) DO UPDATE
           SET rows = s.rows + 1,
               value = s.value + excluded.value,
               count = s.count + excluded.count,
               max = greatest(s.max, excluded.max),
               last = CASE WHEN (excluded.last_at, excluded.last) > (s.last_at, s.last) THEN excluded.last ELSE s.last END,
               last_at = greatest(s.last_at, excluded.last_at);
    END LOOP;
    UPDATE weir.cursors SET rows = rows + cardinality(shown), written_at = CASE WHEN copied THEN written_at ELSE now() END
     WHERE source = count_alone.source;
END
$function$;
