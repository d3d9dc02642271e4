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
                RAISE EXCEPTION 'weir.source_% turns one changed row into several rows, and weir can''t tell which of them are billed',
                                count_alone.source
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
        PERFORM weir.add_stray(count_alone.source, u.tenant_key, u.meter, u.value, u.at, u.dimensions, u.key);
    END LOOP;
    UPDATE weir.cursors SET rows = rows + cardinality(shown), written_at = CASE WHEN copied THEN written_at ELSE now() END
     WHERE source = count_alone.source;
END
$function$;
