-- The usage that some notes of an attached table stand for. A changed row appears twice: as it is, and negated as it
-- was counted. amount is NULL unless the row is a valid one of a sum or a count. A view of several tables yields nothing.
CREATE OR REPLACE FUNCTION weir.escaped_usage(view text, ids bigint[])
 RETURNS TABLE(tenant_key text, meter text, at timestamp with time zone, dimensions jsonb, aggregate text, amount numeric, rows integer, value numeric)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
AS $function$
DECLARE
    tops regclass[] := ARRAY(SELECT id FROM weir.tables_behind(view, 'weir_xact') WHERE top);
    side record;
BEGIN
    FOR side IN SELECT * FROM (VALUES (1, 'data'), (-1, 'was')) s (factor, saved)
                 WHERE cardinality(tops) = 1 AND starts_with(view, 'source_') LOOP
        RETURN QUERY EXECUTE format(
            'SELECT v.tenant_key::text COLLATE "default", v.meter::text COLLATE "default", v.at, coalesce(v.dimensions, ''{}''),
                    m.aggregate, $3 * CASE WHEN coalesce(v.tenant_key, '''') = '''' THEN NULL
                                           WHEN m.aggregate = ''sum'' THEN v.value
                                           WHEN m.aggregate = ''count'' THEN CASE WHEN v.value < 0 THEN -1 WHEN v.value >= 0 THEN 1 END END,
                    $3, $3 * v.value
               FROM (%s) v
               LEFT JOIN LATERAL (SELECT aggregate FROM weir.meters m WHERE m.meter = v.meter AND m.valid_from <= v.at
                                   ORDER BY m.valid_from DESC LIMIT 1) m ON true',
            weir.view_over(format('weir.%I', view)::regclass, tops[1], format(
                'SELECT k.* FROM weir.escaped_rows e, jsonb_populate_record(
                        CASE jsonb_typeof(e.%2$I) WHEN ''string'' THEN (e.%2$I #>> ''{}'')::%1$s ELSE ROW((NULL::%1$s).*)::%1$s END,
                        CASE jsonb_typeof(e.%2$I) WHEN ''string'' THEN ''{}'' ELSE e.%2$I END || jsonb_build_object(''weir_xact'', e.mark)) k
                  WHERE e.view = $1 AND e.id = ANY ($2) AND e.what IN (''changed'', ''copied'', ''deleted'') AND e.%2$I IS NOT NULL',
                tops[1], side.saved)))
          USING view, ids, side.factor;
    END LOOP;
END
$function$;
