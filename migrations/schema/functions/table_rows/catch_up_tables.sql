-- Bills the usage of followed tables that can be read by now, and looks for rows that no trigger has recorded.
-- It returns a sentence for each thing that a person should know of that.
--
-- Triggers record a change in its own transaction. So one statement sees a table and its recorded usage at the same
-- point, and their difference is exact without a lock. Only rows with a start and an end need one.
CREATE OR REPLACE FUNCTION weir.catch_up_tables()
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    m       weir.followed_meters;
    kind    text;
    rows    text;
    hold    text;
    missed  weir.reading[];
    present text[];      -- the keys of the table's rows
    culprit text;
    trimmed timestamptz; -- weir.usage has all that was recorded later
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    UPDATE weir.followed_meters SET failed_row = NULL WHERE failed_row IS NOT NULL; -- another failure undoes this
    PERFORM weir.record_postponed();
    PERFORM weir.find_tenants(true);
    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        kind := m.mapping ->> 'kind';
        rows := format('(SELECT r, (r).* FROM (%s) q (r))', weir.readings_sql(ARRAY[m], m.mapping ->> 'table'));
        PERFORM weir.read_again(m, '{unreadable,locked}');
        CONTINUE WHEN (m.source, m.meter) IN (SELECT source, meter FROM weir.waiting_usage WHERE columns IS NOT NULL);
        IF m.remapped_at > now() - interval '1 hour' -- the new settings may know more tenants
           AND (m.source, m.meter, 'invalid') IN (SELECT source, meter, reason FROM weir.waiting_usage) THEN
            EXECUTE format($q$
                WITH found AS (
                    DELETE FROM weir.waiting_usage w
                     USING (SELECT key, min(tenant_key) AS tenant FROM %s t GROUP BY key HAVING count(*) = 1) t
                     WHERE (source, meter, reason, usage ->> 'key') = ($1, $2, 'invalid', key)
                       AND usage ->> 'tenant_key' IS NULL AND usage ->> 'reason' IS NULL AND tenant IS NOT NULL
                 RETURNING jsonb_populate_record(NULL::weir.reading, usage || jsonb_build_object('tenant_key', tenant)) AS r, noted_at)
                SELECT weir.record_changes($1, NULL, ARRAY[r], noted_at, 'approved') FROM found$q$, rows) USING m.source, m.meter;
        END IF;
        CONTINUE WHEN m.unread IS NULL;

        LOCK weir.usage IN ACCESS SHARE MODE;
        trimmed := (SELECT coalesce(max(newest), '-infinity') FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
        hold := CASE WHEN m.trusted_at > trimmed THEN 'approved' ELSE 'missed' END;
        IF kind = 'span' THEN
            EXECUTE format('LOCK %s IN SHARE MODE', m.mapping ->> 'table');
            EXECUTE format('SELECT ARRAY(SELECT key FROM %s t)', rows) INTO present;
            RETURN QUERY SELECT * FROM weir.describe_vanished_spans(m, present);
            PERFORM weir.end_spans(m.source, m.meter, present);
            EXECUTE format($q$
                SELECT weir.record_span(r, clock_timestamp(), 'reread')
                  FROM %s t JOIN weir.spans s USING (meter, key)
                 WHERE (seen ->> 'until')::timestamptz > now() AND (seen_at < $1 OR $2 AND NOT t.excluded)$q$, rows)
              USING CASE WHEN lower(m.unread) < m.mapped_from THEN m.remapped_at END, weir.varies(m.mapping);
            EXECUTE format($q$
                SELECT weir.record_changes($1, array_agg(weir.new_reading(t.meter, kind, t.key)), array_agg(r), clock_timestamp(),
                                           CASE WHEN seen IS NULL THEN $2 ELSE 'approved' END)
                  FROM %s t LEFT JOIN weir.spans s USING (meter, key)
                 WHERE coalesce(until > now() OR (seen ->> 'until')::timestamptz <> until, until > began)
                   AND (seen IS NOT NULL OR value <> 0 AND ($2 = 'approved' OR until > now() - interval '90 days'))
                 GROUP BY seen IS NULL$q$, rows)
              USING m.source, hold;
        ELSIF kind LIKE '%counters' THEN -- nobody knows what they have gained
            EXECUTE format('INSERT INTO weir.waiting_usage (source, meter, reason) SELECT $1, $2, ''unknown''
                              FROM %s t LIMIT 1', rows) USING m.source, m.meter;
        ELSIF hold = 'missed' AND kind IN ('sum', 'count') AND weir.has_primary_key(m) THEN
            PERFORM weir.find_missed(m, m.unread * tstzrange(trimmed, NULL, '()'));
        ELSE
            FOR missed IN EXECUTE format($q$
                WITH sides AS (
                    SELECT tenant_key COLLATE "C", at, dimensions, key COLLATE "C", value, 1 AS sign FROM %s t
                     UNION ALL
                    SELECT tenant_key, at, dimensions, key, value, -1 FROM weir.usage WHERE meter = $1
                     UNION ALL
                    SELECT tenant_key, at, dimensions, key, value, -1
                      FROM weir.waiting_usage w, jsonb_populate_recordset(NULL::weir.reading,
                           CASE jsonb_typeof(data) WHEN 'array' THEN data ELSE jsonb_build_array(coalesce(usage, '{}')) END)
                     WHERE w.meter = $1 AND w.reason <> 'posted'
                ), compared AS (
                    SELECT tenant_key, at, dimensions, key, level, min(sign) = 1 AS unseen, sum(amount) AS lacking,
                           max(max(sign)) OVER own = 1 AND sum(sum(amount)) OVER own <> 0 AS differs
                      FROM sides, trim_scale(round(sign * value, 20)) amount,
                           LATERAL (SELECT CASE WHEN $2 NOT IN ('sum', 'count') THEN value END) l (level)
                     WHERE at <@ $3 AND (level IS NOT NULL OR starts_with(key, $4 || ':'))
                     GROUP BY 1, 2, 3, 4, 5
                    WINDOW own AS (PARTITION BY key)
                )
                SELECT array_agg(r)
                  FROM (SELECT weir.new_reading($1, $2, key, tenant_key, at, dimensions,
                                                coalesce(level, trim_scale(round(lacking, 20) / copies))) AS r,
                               row_number() OVER () AS i
                          FROM compared, abs(CASE $2 WHEN 'count' THEN lacking ELSE 1 END) copies,
                               generate_series(1, copies)
                         WHERE CASE WHEN level IS NOT NULL THEN unseen ELSE differs OR $5 = 'approved' AND lacking > 0 END) u
                 GROUP BY i / 50000$q$, rows)
                USING m.meter, kind, m.unread * tstzrange(CASE WHEN hold = 'missed' THEN trimmed END, NULL, '()'),
                      m.source, hold
            LOOP
                PERFORM weir.record_changes(m.source, NULL, missed, CASE hold WHEN 'approved' THEN '-infinity' ELSE now() END, hold);
            END LOOP;
        END IF;
        UPDATE weir.followed_meters SET unread = NULL, trusted_at = NULL WHERE (source, meter) = (m.source, m.meter);
    END LOOP;
    PERFORM weir.settle_waiting(source, 'reinserted', 'infinity', mapping ->> 'reinserted' = 'adds') FROM weir.followed_meters
      WHERE mapping ? 'reinserted' AND source IN (SELECT source FROM weir.waiting_usage WHERE reason = 'reinserted');
    PERFORM weir.measure_changes(10000);
    PERFORM weir.find_admitted(f) FROM weir.followed_meters f WHERE admitted IS NOT NULL AND unread IS NULL AND weir.is_followed(f);
EXCEPTION WHEN OTHERS THEN
    IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
        RAISE;
    END IF;
    FOR m IN SELECT * FROM weir.followed_meters f WHERE coalesce(unread, admitted) IS NOT NULL AND weir.is_followed(f) LOOP
        culprit := weir.first_unreadable_row(m);
        IF culprit IS NOT NULL THEN
            RAISE EXCEPTION 'usage.tables.%.meters.%: weir can''t read the existing rows, since the SQL fails for one: %. '
                            'Correct the SQL, or correct the row after SET LOCAL weir.moving = on, and run weir migrate up again. '
                            'This shows the row: %',
                            m.source, m.meter, SQLERRM, culprit
                  USING TABLE = m.source, DETAIL = culprit;
        END IF;
    END LOOP;
    RAISE;
END
$function$;
