-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS failed_row text;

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

-- Says why a followed meter can't be compared with its table, or returns NULL. The first three last; the others have
-- a problem of their own in weir doctor.
CREATE OR REPLACE FUNCTION weir.comparison_obstacle(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF m.mapping ->> 'kind' LIKE '%counters' THEN
        RETURN 'counters';
    ELSIF m.mapping ->> 'kind' NOT IN ('sum', 'count', 'span') THEN
        RETURN 'aggregate';
    ELSIF NOT weir.has_primary_key(m) THEN
        RETURN 'no_key';
    ELSIF EXISTS (SELECT FROM weir.named_objects(m.mapping ->> 'table')
                    JOIN pg_class c ON (relnamespace, relname) = (namespace, object_name), weir.unseen_writes(c.oid)
                   WHERE fault IN ('inherited', 'partition')) THEN
        RETURN 'shared_rows'; -- the repair bills or offers those rows too, perhaps under another entry's name
    ELSIF m.unread IS NOT NULL OR m.admitted IS NOT NULL OR NOT weir.is_followed(m) THEN
        RETURN 'unrecorded';
    ELSIF EXISTS (SELECT FROM weir.waiting_usage WHERE columns IS NOT NULL AND (source, meter) = (m.source, m.meter)) THEN
        RETURN 'unread_rows'; -- nobody knows their keys
    ELSIF EXISTS (SELECT FROM weir.cursors k WHERE source = 'usage' AND k.copied) THEN
        RETURN 'copy'; -- its transaction ids mean nothing here
    END IF;
    RETURN NULL;
END
$function$;

-- Lists tables with rows that have the name and columns of a followed table, but that nothing bills. The faults are:
--
--   new_schema  the followed table isn't in public either, so each tenant seems to have a schema
--   namesake    it is in public, or the table shows one sign of an archive
--
-- The signs are the schema's name, and a bare table as CREATE TABLE AS or LIKE makes it: it has no index and no default,
-- though the followed table has a primary key. A tenant may be called "history", so where tenants have schemas a table
-- is left out only for both signs. Elsewhere the name is enough.
--
-- A table is also left out if it feeds weir in another way, or if its comment or its schema's says "weir: not billed".
--
-- Relays ask regularly, so it is in PL/pgSQL, which keeps the plan.
CREATE OR REPLACE FUNCTION weir.unfollowed_namesakes()
 RETURNS TABLE(source text, fault text, detail text)
 LANGUAGE plpgsql
 ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH followed AS MATERIALIZED (
        SELECT m.source, m.columns, name[1] AS schema, name[2]::name AS name,
               (SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
                 WHERE relname = name[2]::name AND nspname = name[1]::name) AS oid
          FROM weir.followed_meters m, parse_ident(mapping ->> 'table') name
    ), patterns AS ( -- one for each name
        SELECT DISTINCT ON (name) source, name, oid, ARRAY(SELECT jsonb_object_keys(columns))::name[] AS billed_columns,
               CASE schema WHEN 'public' THEN 'namesake' ELSE 'new_schema' END AS fault
          FROM followed
         WHERE oid IS NOT NULL
         ORDER BY name, schema = 'public', source
    ), unfollowed AS MATERIALIZED (
        SELECT p.source, p.fault, p.oid AS pattern, billed_columns, c.oid, c.relnamespace
          FROM patterns p
          JOIN pg_class c ON c.relname = p.name
         WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND c.oid NOT IN (SELECT oid FROM followed WHERE oid IS NOT NULL)
    ), alike AS MATERIALIZED (
        SELECT u.*,
               (SELECT nspname FROM pg_namespace WHERE oid = u.relnamespace)
               ~* '(^|_)(archived?|archives|audit|backups?|bak|history|old|restored?|snapshots?|staging|temp|tmp|trash)([_0-9]|$)'
               AS has_archive_name,
               EXISTS (SELECT FROM pg_index WHERE indrelid = u.pattern AND indisprimary)
               AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = u.oid)
               AND NOT EXISTS (SELECT FROM pg_attrdef WHERE adrelid = u.oid) AS is_bare
          FROM unfollowed u, LATERAL (
               SELECT count(*) AS columns, count(*) FILTER (WHERE tables = 2) AS shared,
                      count(*) FILTER (WHERE tables = 2 AND attname = ANY (billed_columns)) AS billed
                 FROM (SELECT attname, count(*) AS tables
                         FROM pg_attribute
                        WHERE attrelid IN (u.oid, u.pattern) AND attnum > 0 AND NOT attisdropped
                        GROUP BY attname) names) n
         WHERE n.billed = cardinality(billed_columns) AND n.shared >= 0.8 * n.columns -- a migration may have reached only one
           AND concat(obj_description(u.oid, 'pg_class'), obj_description(u.relnamespace, 'pg_namespace')) !~* 'weir: not billed'
           AND NOT EXISTS (SELECT FROM pg_inherits WHERE inhrelid = u.oid) -- it is a part of another table
           AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = u.oid AND attname = 'weir_xact')
           AND NOT EXISTS (SELECT FROM pg_trigger t
                            WHERE tgrelid = u.oid AND tgenabled <> 'D'
                              AND (SELECT prosrc FROM pg_proc WHERE oid = t.tgfoid) ~* '\mweir"?\."?(usage|record_usage|record_events)\M')
    ), suspects AS MATERIALIZED (
        SELECT source, oid, CASE WHEN has_archive_name OR is_bare THEN 'namesake' ELSE fault END AS fault
          FROM alike
         WHERE NOT (has_archive_name AND (is_bare OR fault = 'namesake'))
    )
    SELECT source::text, fault, weir.some_tables(array_agg(oid)) FROM suspects WHERE weir.has_rows(oid) GROUP BY source, fault;
END
$function$;
-- +goose StatementEnd
