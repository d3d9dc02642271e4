-- Returns a tenant's rows of a meter that no pass has counted, in groups that keep what the aggregate needs. Rows that a
-- pass couldn't count either are left out, and so are those that exceed the meter's max_value.
--
-- THE FUNCTION MUST BE STABLE, like those that call it: cursors, rows and windows are then read under one snapshot.
CREATE OR REPLACE FUNCTION weir.uncounted_usage(tenant text, meter_name text, during tstzrange, aggregate text)
 RETURNS jsonb
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    present  pg_snapshot := pg_current_snapshot();
    query    text := $q$
        SELECT coalesce(jsonb_agg(g), '[]')
          FROM (SELECT min(at) AS at, max(at) AS last_at, dimensions, key, sum(value) AS value, sum(CASE WHEN value < 0 THEN -1 ELSE 1 END) AS count,
                       max(value) AS max, (max(place))[2] AS recorded, (max(place || value))[3] AS last
                  FROM (SELECT at, round(value, least(scale(value), 20)) AS value, CASE WHEN $4 NOT IN ('sum', 'count') THEN dimensions END AS dimensions,
                               CASE WHEN $4 IN ('unique', 'time_weighted') THEN key END COLLATE "C" AS key, place
                          FROM (SELECT CASE WHEN $5 THEN coalesce(value, 0) ELSE value END AS value, at, dimensions, key,
                                       CASE WHEN $4 IN ('last', 'time_weighted') THEN -- as a pass orders them
                                       ARRAY[extract(epoch FROM at), xact::text::numeric * 1e25 + row_number() OVER (%s)] END AS place
                                  FROM weir.%I WHERE (%s) AND tenant_key = $1 COLLATE "C" AND meter = $2 COLLATE "C" OFFSET 0) r
                         WHERE at <@ $3 AND abs(value) < 1e30 AND (abs(value) > $6) IS NOT TRUE AND (key IS NULL OR octet_length(key) <= 255)
                           AND (dimensions IS NULL OR jsonb_typeof(dimensions) = 'object' AND octet_length(dimensions::text) <= 800)) r
                 GROUP BY CASE $4 WHEN 'time_weighted' THEN at ELSE date_bin('1 hour', at, '2000-01-01Z') END, dimensions, key,
                          CASE $4 WHEN 'time_weighted' THEN div(place[2], 1e25) END) g$q$;
    largest  numeric := (SELECT max_value FROM weir.meters WHERE meter = meter_name ORDER BY valid_from DESC LIMIT 1);
    source   record;
    recent   text;
    ids      xid8[];
    id       xid8;
    part     jsonb;
    groups   jsonb := '[]';
BEGIN
    FOR source IN SELECT CASE c.source WHEN 'usage' THEN 'usage' ELSE 'source_' || c.source END AS relation, c.snapshot, c.cut_at,
                         c.copied OR pg_snapshot_xmax(c.snapshot) > pg_snapshot_xmax(present) AS copied,
                         CASE c.source WHEN 'usage' THEN 'ORDER BY cmin::text::bigint, ctid' END AS sorted
                    FROM weir.cursors c LOOP
        IF source.copied AND source.relation <> 'usage' THEN
            RAISE EXCEPTION 'weir can''t tell which rows of weir.% are counted, since their transaction ids aren''t this server''s', source.relation
                USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'Run weir doctor.';
        END IF;
        -- The ids are written out, so that the planner finds their partitions. A transaction that still runs shows no rows, and
        -- may have millions that the index would lead to: it is then among the oldest.
        SELECT concat_ws(' OR ', 'false',
               (SELECT string_agg(format('xact >= %L AND xact < %L', lower(r), upper(r)), ' OR ')
                  FROM unnest(int8multirange(int8range(least(pg_snapshot_xmax(source.snapshot), pg_snapshot_xmax(present))::text::bigint,
                                                       pg_snapshot_xmax(present)::text::bigint))
                              - (SELECT coalesce(range_agg(int8range(x::text::bigint, x::text::bigint, '[]')), '{}')
                                   FROM (SELECT x FROM pg_snapshot_xip(present) x WHERE x >= pg_snapshot_xmax(source.snapshot) LIMIT 3) oldest)) r),
               (SELECT format('xact = ANY (%L)', array_agg(x))
                  FROM (SELECT x FROM pg_snapshot_xip(source.snapshot) x WHERE pg_visible_in_snapshot(x, present)
                         UNION ALL
                        SELECT x FROM pg_current_xact_id_if_assigned() x WHERE x IS NOT NULL) ended
                HAVING count(*) > 0))
          INTO recent;
        IF source.copied THEN -- The rows that were written here are newer than the original's last pass.
            recent := format('inserted_at > %L OR NOT pg_visible_in_snapshot(xact, %L)',
                             to_json(source.cut_at) #>> '{}', source.snapshot);
        END IF;
        CONTINUE WHEN recent = 'false';
        BEGIN
            EXECUTE format(query, source.sorted, source.relation, recent) INTO part
              USING tenant, meter_name, during, aggregate, source.relation = 'usage', largest;
            groups := groups || part;
        EXCEPTION WHEN data_exception THEN -- an attached table's view fails for a row, whose transaction waits
            BEGIN
                EXECUTE format('SELECT ARRAY(SELECT DISTINCT xact FROM weir.%I WHERE %s)', source.relation, recent) INTO ids;
            EXCEPTION WHEN data_exception THEN -- its filter fails
                EXECUTE format('SELECT ARRAY(SELECT DISTINCT xact FROM (SELECT mark FROM weir.tallies WHERE view = $1) t (xact)
                                              WHERE %s)', recent) INTO ids USING source.relation;
            END;
            FOREACH id IN ARRAY ids LOOP
                BEGIN
                    EXECUTE format(query, source.sorted, source.relation, format('xact = %L', id)) INTO part
                      USING tenant, meter_name, during, aggregate, source.relation = 'usage', largest;
                    groups := groups || part;
                EXCEPTION WHEN data_exception THEN
                    NULL;
                END;
            END LOOP;
        END;
    END LOOP;
    RETURN groups;
END
$function$;
