-- Returns the part of a trigger that records the usual statement at half the cost: one valid and recent row of sums,
-- which is new or raises its quantities at most fivefold. It leaves all else to weir.record_changes, whose rules it must
-- follow. So it reads -1 for a row that is paused or excluded, and -2 for one that lacks its price.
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
        BEGIN %7$s
            IF TG_OP = 'INSERT' THEN
                SELECT %1$s, %2$s, 0 FROM new_rows %3$I
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value;
            ELSIF (SELECT ROW(%1$s, %2$s) FROM old_rows %3$I %9$s) = (SELECT ROW(%1$s, %2$s) FROM new_rows %3$I) THEN %8$s
                RETURN NULL;
            ELSE
                SELECT n.*, 0, o.v, (o.t, o.a, o.d, o.k) = (n.t, n.a, n.d, n.k) IS TRUE
                  FROM (SELECT %1$s, %2$s FROM old_rows %3$I) o (t, a, d, v, k),
                       (SELECT %1$s, %2$s FROM new_rows %3$I) n (t, a, d, v, k)
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value,
                              weir_from, weir_same;
            END IF; %8$s
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            weir_same := false;
        END;
        IF weir_same IS NOT FALSE AND weir.recordable(weir_r) AND 1e29 > ALL (weir_to || weir_from)
           AND 0 <= ALL (weir_to || weir_from) AND %4$s AND current_setting('session_replication_role') <> 'replica'
           AND current_setting('check_function_bodies') = 'on'
           AND (lower(current_setting('weir.moving', true)) IN ('on', 'true', '1')) IS NOT TRUE THEN
            %10$s INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT weir_r.tenant_key, (%5$L::text[])[i], weir_to[i] - coalesce(weir_from[i], 0), %6$s,
                   weir_r.dimensions, weir_r.key
              FROM generate_subscripts(weir_to, 1) i
             WHERE weir_to[i] <> coalesce(weir_from[i], 0) %11$s;
            RETURN NULL;
        END IF;
    END;$part$,
       format(E'(%s\n)::text COLLATE "C", (%s\n)::timestamptz, (%s\n)::jsonb, ARRAY[%s]', min(tenant), min(at),
              min(dimensions),
              string_agg(format(E'coalesce(CASE WHEN (%s\n) THEN coalesce(%s, %s) %s END, 0)', "where", weir.value_sql(m),
                                CASE WHEN weir.has_lookup(mapping ->> 'value') THEN -2 ELSE 0 END,
                                CASE WHEN kind LIKE '%counters' THEN 'ELSE -1'
                                     WHEN weir.varies(mapping) THEN format('WHEN NOT (%s) THEN -1', weir.own_filter("where")) END), ', ')),
       min(row_key), min((parse_ident("table"))[2]),
       (SELECT string_agg(format('weir_to[%s] >= coalesce(weir_from[%1$s], 0)' || CASE WHEN meters[i].mapping ->> 'kind' <> 'sum' THEN ''
                                 ELSE ' AND (weir_to[%1$s] > 5 * nullif(weir_from[%1$s], 0)) IS NOT TRUE' END, i), ' AND ')
          FROM generate_subscripts(meters, 1) i) ||
       CASE WHEN min(kind) LIKE '%counters' THEN
                 CASE WHEN max(remapped_at) IS NOT NULL THEN ' AND 0 < ALL (coalesce(weir_from, ''{}''))' ELSE '' END
            ELSE format(' AND weir_r.at >= greatest(%L, now() - interval ''24 hours'')', max(greatest(began, remapped_at))) END ||
       CASE WHEN min(kind) IN ('counters', 'restarting_counters') THEN ''
            ELSE format(' AND (TG_OP <> ''INSERT'' OR %s OR coalesce(%s) IS NULL)',
                        CASE WHEN min(kind) LIKE '%counters' THEN '0 = ALL (weir_to)' ELSE 'weir_r.at >= now() - interval ''1 hour''' END,
                        string_agg(format('weir.billed_before(%L, weir_r.key, %s)', meter,
                                          CASE WHEN kind LIKE '%counters' THEN '''infinity''' ELSE 'weir_r.at' END), ', ')) END,
       array_agg(meter), CASE WHEN min(kind) LIKE '%counters' THEN 'clock_timestamp()' ELSE 'weir_r.at' END,
       min($$weir_ignored := set_config('lock_timeout', '10ms', true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       min($$weir_ignored := set_config('lock_timeout', weir_wait, true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       'WHERE (' || min(at) || E'\n)::timestamptz >= ' || quote_literal(max(remapped_at)),
       min('WITH billed AS (') FILTER (WHERE shared),
       'RETURNING *) INSERT INTO weir.row_shares
            SELECT at, at, clock_timestamp(), false, meter, key, tenant_key, dimensions, value, value, TG_OP = ''INSERT''
              FROM billed
             WHERE meter IN (' || string_agg(quote_literal(meter), ', ') FILTER (WHERE shared) || ')')
  FROM unnest(meters) m, jsonb_to_record(weir.mapping_sql(m))
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, dimensions text),
       LATERAL (SELECT kind IN ('sum', 'count') AND weir.has_lookup(mapping ->> 'tenant') OR weir.varies(mapping)) s (shared)
HAVING bool_and(kind ~ 'sum|count' AND kind <> 'period_counters')
$function$;
