-- Returns the part of a trigger that records the usual statement at half the cost: one valid and recent row of sums,
-- which is new or changes only its quantities. It leaves all else to weir.record_changes, whose rules it must follow.
CREATE OR REPLACE FUNCTION weir.shortcut_sql(meters weir.followed_meters[])
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT format($part$
    DECLARE
        weir_r    weir.reading;
        weir_to   numeric[];
        weir_from numeric[];
        weir_same boolean;
    BEGIN
        BEGIN
            IF TG_OP = 'INSERT' THEN
                SELECT %1$s, %2$s, 0 FROM new_rows %3$I
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value;
            %7$s
            ELSIF (SELECT ROW(%1$s) FROM old_rows %3$I) = (SELECT ROW(%1$s) FROM new_rows %3$I) THEN
                RETURN NULL;
            ELSE
                SELECT n.*, 0, o.v, (o.t, o.a, o.d) = (n.t, n.a, n.d) IS TRUE
                  FROM (SELECT %1$s FROM old_rows %3$I) o (t, a, d, v),
                       (SELECT %1$s, %2$s FROM new_rows %3$I) n (t, a, d, v, k)
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value,
                              weir_from, weir_same;
            END IF;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            weir_same := false;
        END;
        IF weir_same IS NOT FALSE AND weir.recordable(weir_r) AND 1e29 > ALL (weir_to || weir_from)
           AND 0 <= ALL (weir_to || weir_from) AND %4$s AND current_setting('session_replication_role') <> 'replica'
           AND current_setting('check_function_bodies') = 'on' THEN
            INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT weir_r.tenant_key, (%5$L::text[])[i], weir_to[i] - coalesce(weir_from[i], 0), %6$s,
                   weir_r.dimensions, weir_r.key
              FROM generate_subscripts(weir_to, 1) i
             WHERE weir_to[i] <> coalesce(weir_from[i], 0);
            RETURN NULL;
        END IF;
    END;$part$,
       format(E'(%s\n)::text COLLATE "C", (%s\n)::timestamptz, (%s\n)::jsonb, ARRAY[%s]', min(tenant), min(at),
              min(dimensions),
              string_agg(format(E'coalesce(CASE WHEN (%s\n) THEN (%s\n)::numeric END, 0)', "where", value), ', ')),
       min(row_key), min((parse_ident("table"))[2]),
       CASE WHEN min(kind) LIKE '%counters' THEN
                 (SELECT string_agg(format('weir_to[%s] >= coalesce(weir_from[%1$s], 0)', i), ' AND ')
                    FROM generate_subscripts(meters, 1) i)
                 || CASE WHEN bool_or(remapped_at IS NOT NULL OR "where" <> 'true')
                         THEN ' AND 0 < ALL (coalesce(weir_from, ''{}''))' ELSE '' END
            ELSE format('weir_r.at >= greatest(%L, now() - interval ''24 hours'')', max(greatest(began, remapped_at))) END,
       array_agg(meter), CASE WHEN min(kind) LIKE '%counters' THEN 'clock_timestamp()' ELSE 'weir_r.at' END,
       CASE WHEN weir.has_lookup(min(tenant)) THEN -- weir.review_rows needs a row's usage under its present key
            format('ELSIF (SELECT %s FROM old_rows %I) <> (SELECT %1$s FROM new_rows %2$I) THEN weir_same := false;',
                   min(row_key), min((parse_ident("table"))[2])) END)
  FROM unnest(meters), jsonb_to_record(mapping)
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, dimensions text)
HAVING bool_and(kind ~ 'sum|count')
$function$;
