-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS remapped_at timestamp with time zone;

ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS reviewed xid8;

-- Bills the usage of followed tables that can be read by now, and looks for rows that no trigger has recorded.
--
-- Triggers record a change in its own transaction. So one statement sees a table and its recorded usage at the same
-- point, and their difference is exact without a lock. Only rows with a start and an end need one.
CREATE OR REPLACE FUNCTION weir.catch_up()
 RETURNS void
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
    waited  record;
    missed  weir.reading[];
    trimmed timestamptz; -- weir.usage has all that was recorded later
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    PERFORM weir.find_tenants(true);
    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        kind := m.mapping ->> 'kind';
        rows := format('(SELECT r, (r).* FROM (%s) q (r))', weir.readings_sql(ARRAY[m], m.mapping ->> 'table'));
        FOR waited IN
            WITH taken AS (DELETE FROM weir.waiting_usage
                            WHERE (source, meter, reason) = (m.source, m.meter, 'unreadable') RETURNING *)
            SELECT array_agg(o) FILTER (WHERE was IS NOT NULL) AS olds,
                   array_agg(n) FILTER (WHERE data IS NOT NULL) AS news, noted_at, usage ->> 'reason' AS hold
              FROM taken, LATERAL ( -- a column that is renamed since also gets its new name
                   SELECT was || coalesce(jsonb_object_agg(attname, was -> key), '{}') AS o,
                          data || coalesce(jsonb_object_agg(attname, data -> key), '{}') AS n
                     FROM jsonb_each(columns)
                     JOIN pg_attribute ON attrelid = m.relation AND to_jsonb(attnum) = value
                    WHERE columns -> '' = to_jsonb(m.relation)) renamed
             GROUP BY noted_at, usage, was IS NULL, data IS NULL
             ORDER BY noted_at
        LOOP
            PERFORM weir.record_rows(m, (m.mapping ->> 'table')::regclass, waited.olds, waited.news, waited.noted_at,
                                     waited.hold);
        END LOOP;
        CONTINUE WHEN (m.source, m.meter, 'unreadable') IN (SELECT source, meter, reason FROM weir.waiting_usage);
        IF m.remapped_at > now() - interval '1 hour' -- the new settings may know more tenants
           AND (m.source, m.meter, 'invalid') IN (SELECT source, meter, reason FROM weir.waiting_usage) THEN
            EXECUTE format($q$
                WITH found AS (
                    DELETE FROM weir.waiting_usage w
                     USING (SELECT key, min(tenant_key) AS tenant FROM %s t GROUP BY key HAVING count(*) = 1) t
                     WHERE (source, meter, usage ->> 'key') = ($1, $2, key)
                       AND usage ->> 'tenant_key' IS NULL AND usage ->> 'reason' IS NULL AND tenant IS NOT NULL
                 RETURNING jsonb_populate_record(NULL::weir.reading, usage || jsonb_build_object('tenant_key', tenant)))
                SELECT weir.record_changes($1, NULL, ARRAY(TABLE found), now(), '')$q$, rows) USING m.source, m.meter;
        END IF;
        CONTINUE WHEN m.unread IS NULL;

        LOCK weir.usage IN ACCESS SHARE MODE;
        trimmed := (SELECT coalesce(max(newest), '-infinity') FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
        hold := CASE WHEN m.trusted_at > trimmed THEN '' ELSE 'missed' END;
        IF kind = 'span' THEN
            EXECUTE format('LOCK %s IN SHARE MODE', m.mapping ->> 'table');
            EXECUTE format('SELECT weir.end_spans($1, $2, ARRAY(SELECT key FROM %s t))', rows) USING m.source, m.meter;
            EXECUTE format($q$
                SELECT weir.record_changes($1, array_agg(ROW(t.meter, kind, NULL, NULL, NULL, NULL, NULL, NULL, t.key,
                                                             NULL)::weir.reading), array_agg(r), clock_timestamp(),
                                           CASE WHEN seen IS NULL THEN $2 ELSE '' END)
                  FROM %s t LEFT JOIN weir.spans s USING (meter, key)
                 WHERE coalesce(until > now() OR (seen ->> 'until')::timestamptz <> until, until > began)
                   AND (seen IS NOT NULL OR value <> 0 AND ($2 = '' OR until > now() - interval '90 days'))
                 GROUP BY seen IS NULL$q$, rows)
              USING m.source, hold;
        ELSIF kind LIKE '%counters' THEN -- nobody knows what they have gained
            EXECUTE format('INSERT INTO weir.waiting_usage (source, meter, reason) SELECT $1, $2, ''unknown''
                              FROM %s t LIMIT 1', rows) USING m.source, m.meter;
        ELSE
            FOR missed IN EXECUTE format($q$
                WITH sides AS (
                    SELECT tenant_key COLLATE "C", at, dimensions, key COLLATE "C", value, 1 AS sign FROM %s t
                     UNION ALL
                    SELECT tenant_key, at, dimensions, key, value, -1 FROM weir.usage WHERE meter = $1
                     UNION ALL
                    SELECT tenant_key, at, dimensions, key, value, -1
                      FROM weir.waiting_usage w, jsonb_populate_record(NULL::weir.reading, usage) WHERE w.meter = $1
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
                  FROM (SELECT ROW($1, $2, NULL, tenant_key, coalesce(level, trim_scale(round(lacking, 20) / copies)),
                                   at, NULL, dimensions, key, NULL)::weir.reading AS r, row_number() OVER () AS i
                          FROM compared, abs(CASE $2 WHEN 'count' THEN lacking ELSE 1 END) copies,
                               generate_series(1, copies)
                         WHERE CASE WHEN level IS NOT NULL THEN unseen ELSE differs OR $5 = '' AND lacking > 0 END) u
                 GROUP BY i / 50000$q$, rows)
                USING m.meter, kind, m.unread * tstzrange(CASE WHEN hold <> '' THEN trimmed END, NULL, '()'),
                      m.source, hold
            LOOP
                PERFORM weir.record_changes(m.source, NULL, missed, now(), hold);
            END LOOP;
        END IF;
        UPDATE weir.followed_meters SET unread = NULL, trusted_at = NULL WHERE (source, meter) = (m.source, m.meter);
    END LOOP;
END
$function$;

-- Creates the function that records a followed table's usage, and its triggers. The mapping stands in it as static SQL,
-- so that Postgres keeps its plans but knows of no dependency on a column.
--
-- Postgres lists the old and the new rows of a statement in the same order. A statement that names a partition fires no
-- statement trigger of the parent, so an inherited row trigger takes over while no statement on the parent runs.
-- It also takes over for a MERGE, whose transition tables mistake a row that moves to another partition. To row
-- triggers, such a move is the DELETE of a row that was about to be updated, and then an INSERT.
CREATE OR REPLACE FUNCTION weir.create_triggers(name text, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    meters  weir.followed_meters[] := ARRAY(SELECT m FROM weir.followed_meters m WHERE source = name ORDER BY meter);
    portion int := 400000 / cardinality(meters); -- rows, so that a statement of any size fits into memory
    rows    text := format('(TABLE %%s_rows OFFSET weir_done LIMIT %s)', portion);
    called  text := format('weir.%I()', 'table_' || name);
    depth   text := format('coalesce(nullif(current_setting(%L, true), ''''), ''0'')::int', 'weir.in_' || name);
    spans   boolean := meters[1].mapping ->> 'kind' = 'span';
    -- An UPDATE of other columns makes no lookup, which might wait for a lock. A mapping may also read the whole row.
    same    text := (SELECT format($part$
    BEGIN
        IF TG_OP = 'UPDATE' AND TG_LEVEL = 'ROW' THEN
            IF (SELECT %1$s FROM (SELECT OLD.*) t) = (SELECT %1$s FROM (SELECT NEW.*) t) THEN
                RETURN NULL;
            END IF;
        ELSIF TG_OP = 'UPDATE' THEN
            IF (SELECT %1$s FROM old_rows t) IS NOT DISTINCT FROM (SELECT %1$s FROM new_rows t) THEN
                RETURN NULL;
            END IF;
        END IF;
    EXCEPTION WHEN OTHERS THEN
    END;$part$, format('string_agg(record_send(ROW(%s)), '''')', string_agg(DISTINCT format('t.%I', col), ', ')))
                       FROM unnest(meters), jsonb_object_keys(columns) col, concat(mapping - 'table') sql,
                            regexp_replace((parse_ident(mapping ->> 'table'))[2], '\W', '.', 'g') alias
                     HAVING bool_or(weir.has_lookup(sql)) AND NOT bool_or(sql ~* (alias || '\M(?![\\"]*\.[^*])')));
    body    text := format($body$
#variable_conflict use_column
DECLARE
    weir_old  weir.reading[];
    weir_new  weir.reading[];
    weir_done bigint := 0;
    weir_read int;
    weir_hold text;
    weir_kept text;
    weir_was  jsonb[];
    weir_data jsonb[];
BEGIN
    IF TG_NARGS > 0 THEN -- the table is partitioned
        IF TG_LEVEL = 'STATEMENT' THEN
            GET DIAGNOSTICS weir_hold = PG_CONTEXT;
            IF %2$s = 0 AND (TG_WHEN = 'AFTER'
                OR concat(current_query(), weir_hold) ~* 'merge[[:space:]]+into|^[[:space:]]*execute') THEN
                RETURN NULL;
            END IF;
            PERFORM set_config('weir.in_' || %1$L, (%2$s + TG_ARGV[0]::int)::text, true);
        ELSIF TG_OP = 'DELETE' THEN
            PERFORM set_config('weir.moved_' || %1$L, to_json(OLD)::text, true);
            RETURN NULL;
        ELSIF current_setting('weir.moved_' || %1$L, true) <> '' THEN
            OLD := json_populate_record(NEW, current_setting('weir.moved_' || %1$L)::json);
            TG_OP := 'UPDATE';
            PERFORM set_config('weir.moved_' || %1$L, '', true);
        END IF;
    END IF;
    IF TG_WHEN = 'BEFORE' OR %9$s AND NOT %10$L THEN
        RETURN NULL;
    ELSIF TG_OP = 'TRUNCATE' THEN
        PERFORM weir.end_spans(%1$L, NULL, NULL);
        RETURN NULL;
    END IF;%8$s
    LOOP
        BEGIN -- THIS BLOCK ONLY READS, so it takes no subtransaction's id.
            IF TG_LEVEL = 'ROW' THEN
                weir_old := CASE TG_OP WHEN 'UPDATE' THEN ARRAY(%3$s) END;
                weir_new := ARRAY(%4$s);
            ELSIF TG_OP = 'INSERT' THEN
                weir_new := ARRAY(%6$s);
            ELSIF TG_OP = 'UPDATE' THEN
                SELECT ARRAY(%5$s), ARRAY(%6$s) INTO weir_old, weir_new;
                EXIT WHEN weir_old = weir_new AND cardinality(weir_new) < %7$s;
            ELSE
                weir_old := ARRAY(%5$s);
            END IF;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            -- Of texts and documents, only those are kept that the mapping names, or did before they were renamed.
            -- The type json takes escapes that jsonb refuses.
            SELECT string_agg(DISTINCT format(CASE typname WHEN 'json' THEN
                       $$regexp_replace(%%I::text, '\\u(0000|d[89a-f]..)', '\\u0020', 'gi')::json AS %%1$I$$
                       ELSE '%%I' END, attname), ', ') INTO weir_kept
              FROM weir.followed_meters, pg_attribute
              JOIN pg_type t ON t.oid = atttypid
             WHERE source = %1$L AND attrelid = coalesce(pg_partition_root(TG_RELID), TG_RELID) AND attnum > 0
               AND (typcategory IN ('N', 'D', 'T', 'B', 'E') OR typname = 'uuid' OR columns ? attname
                    OR attrelid = relation AND jsonb_path_query_array(columns, '$.*') @> to_jsonb(attnum));
            weir_kept := concat(weir_kept);
        END;
        -- The script of pg_dump turns check_function_bodies off.
        weir_hold := CASE WHEN %9$s THEN 'moving'
                          WHEN current_setting('session_replication_role') = 'replica'
                            OR current_setting('check_function_bodies') = 'off' THEN 'loaded' END;
        IF weir_kept IS NULL THEN
            weir_read := weir.record_changes(%1$L, weir_old, weir_new, clock_timestamp(), weir_hold);
        ELSE
            EXECUTE (SELECT 'SELECT ' || string_agg(CASE TG_OP WHEN lacking THEN 'NULL::jsonb[]' ELSE
                            format('ARRAY(SELECT to_jsonb(r.*) FROM (SELECT %%s FROM %%s t OFFSET $3 LIMIT %7$s) r)',
                                   weir_kept, CASE TG_LEVEL WHEN 'ROW' THEN one ELSE many END) END, ', ')
                       FROM (VALUES ('INSERT', '(SELECT ($1).*)', 'old_rows'),
                                    ('DELETE', '(SELECT ($2).*)', 'new_rows')) s (lacking, one, many))
               INTO weir_was, weir_data USING OLD, NEW, weir_done;
            PERFORM weir.record_rows(m, coalesce(pg_partition_root(TG_RELID), TG_RELID), weir_was, weir_data,
                                     clock_timestamp(), weir_hold)
               FROM weir.followed_meters m WHERE source = %1$L;
            weir_read := cardinality(coalesce(weir_data, weir_was));
        END IF;
        EXIT WHEN weir_read < %7$s OR TG_LEVEL = 'ROW';
        weir_done := weir_done + %7$s;
    END LOOP;
    RETURN NULL;
END
$body$, name, depth, weir.readings_sql(meters, '(SELECT OLD.*)'), weir.readings_sql(meters, '(SELECT NEW.*)'),
        weir.readings_sql(meters, format(rows, 'old')), weir.readings_sql(meters, format(rows, 'new')), portion,
        concat(same, weir.shortcut_sql(meters)),
        $$lower(current_setting('weir.moving', true)) IN ('on', 'true', '1')$$, spans);
    tree    regclass[] := relation || ARRAY(SELECT relid FROM pg_partition_tree(relation));
    place   text := 'concat(OLD.tableoid, OLD.ctid)';
    step    text;
BEGIN
    IF EXISTS (SELECT FROM pg_trigger WHERE tgfoid = to_regprocedure(called) AND tgrelid <> ALL (tree)) THEN
        EXECUTE format('DROP FUNCTION %s CASCADE', called); -- another table has taken the place of that one
    END IF;
    EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
                    SET search_path = pg_catalog, pg_temp SET row_security = off SET jit = off
                    SET plan_cache_mode = force_generic_plan SET standard_conforming_strings = on SET TimeZone = %L
                    AS %L; REVOKE ALL ON FUNCTION %1$s FROM PUBLIC', called, meters[1].mapping ->> 'zone', body);
    FOR step IN
        SELECT format('REVOKE ALL ON FUNCTION %s FROM %s', called, grantee::regrole)
          FROM pg_proc, aclexplode(proacl)
         WHERE oid = called::regprocedure AND grantee <> proowner
         UNION ALL -- whoever adds a partition needs it
        SELECT format('GRANT EXECUTE ON FUNCTION %s TO %s', called, relowner::regrole)
          FROM pg_class WHERE oid = relation AND relkind = 'p'
         UNION ALL
        SELECT format('CREATE OR REPLACE TRIGGER %1$I %2$s ON %3$s %4$s EXECUTE FUNCTION weir.%5$I(%6$s);
                       ALTER TABLE %3$s ENABLE ALWAYS TRIGGER %1$I', 'weir_' || name || job, event, oid::regclass, rest,
                      'table_' || name, CASE relkind WHEN 'p' THEN quote_literal(change) END)
          FROM pg_class, LATERAL (VALUES
               ('_insert', 'AFTER INSERT', 'REFERENCING NEW TABLE new_rows', -1, true),
               ('_update', 'AFTER UPDATE', 'REFERENCING OLD TABLE old_rows NEW TABLE new_rows', -1, true),
               ('_delete', 'AFTER DELETE', 'REFERENCING OLD TABLE old_rows', 0, spans),
               ('_empty', 'AFTER TRUNCATE', '', 0, spans),
               ('_parent', 'BEFORE INSERT OR UPDATE', '', 1, relkind = 'p'),
               ('_row', 'AFTER INSERT OR UPDATE', format('FOR EACH ROW WHEN (%s = 0)', depth), 0, relkind = 'p'),
               ('_place', 'BEFORE UPDATE', format('FOR EACH ROW WHEN (set_config(''weir.place'', %s, true) IS NULL)',
                                                  place), 0, relkind = 'p'),
               ('_move', 'AFTER DELETE',
                format('FOR EACH ROW WHEN (%s = 0 AND current_setting(''weir.place'', true) = %s)', depth, place),
                0, relkind = 'p')) t (job, event, rest, change, wanted)
         WHERE wanted AND oid = relation
    LOOP
        EXECUTE step;
    END LOOP;
    UPDATE weir.followed_meters SET digest = md5(body) WHERE source = name;
END
$function$;

-- Returns the usage that the change of a row from o to n bills. These are the rules for events and counters.
-- It has its caller's search path, since setting one would slow down each write.
CREATE OR REPLACE FUNCTION weir.difference(o weir.reading, n weir.reading, moment timestamp with time zone)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
AS $function$
DECLARE
    moved boolean; -- the usage belongs to another tenant, time or series now
BEGIN
    IF n.tenant_key IS NULL AND o.tenant_key IS NOT NULL THEN -- anonymised
        n.tenant_key := o.tenant_key;
        n.value := greatest(o.value, n.value);
        n.reason := NULL;
    END IF;
    IF o.value IS NOT NULL AND NOT weir.recordable(o) THEN
        DELETE FROM weir.waiting_usage
         WHERE id = (SELECT id FROM weir.waiting_usage
                      WHERE usage ->> 'key' = o.key COLLATE "C" AND meter = o.meter
                        AND usage -> 'value' = to_jsonb(o.value) AND reason = 'invalid'
                      LIMIT 1 FOR UPDATE SKIP LOCKED);
        IF FOUND OR o.tenant_key IS NOT NULL THEN -- it was never billed
            o := NULL;
        END IF;
    END IF;
    IF o.at < o.began THEN
        RETURN NULL;
    END IF;
    moved := o.tenant_key IS NOT NULL
         AND ((o.tenant_key, o.at, o.dimensions) IS DISTINCT FROM (n.tenant_key, n.at, n.dimensions)
              OR n.kind IN ('sum', 'count') AND o.key <> n.key); -- so that a key's usage adds up to its row's
    IF n.kind LIKE '%counters' THEN
        moved := false;
        IF n.kind = 'counters' AND o.value > 0 AND coalesce(n.value, 0) BETWEEN 0 AND o.value / 100 THEN
            n.reason := 'reset';
        ELSIF n.kind <> 'counters' AND o.value > coalesce(n.value, 0) THEN -- a small fall may be a correction
            n.reason := CASE WHEN n.value > o.value / 2 THEN 'reset' ELSE n.reason END;
            o.value := 0;
        END IF;
    ELSIF moved AND o.value IS NOT NULL AND weir.recordable(n) THEN -- what is invoiced stays where it is
        moved := (SELECT ends FROM weir.period(o.tenant_key, o.meter, o.at)) > moment;
    END IF;

    IF n.kind IN ('max', 'unique', 'last', 'time_weighted') THEN
        IF n.kind IN ('last', 'time_weighted') AND o.value <> n.value AND NOT moved THEN
            n.reason := 'level';
            n.at := moment;
        END IF;
        RETURN CASE WHEN moved OR (o.value, o.key) IS DISTINCT FROM (n.value, n.key) THEN ARRAY[n] END;
    ELSIF moved OR abs(n.value) >= 1e29 THEN
        o.value := -o.value;
        RETURN ARRAY[o, n];
    END IF;
    n.value := coalesce(n.value, 0) - coalesce(o.value, 0);
    RETURN ARRAY[n];
END
$function$;

-- Bills the rows whose lookup finds a tenant by now, as when a deferred foreign key let the parent come later. It marks
-- the others as asked, and looks those up only if told to ask again.
CREATE OR REPLACE FUNCTION weir.find_tenants(again boolean)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET lock_timeout TO '0'
AS $function$
DECLARE
    batch record;
BEGIN
    FOR batch IN
        SELECT source, meter, hold, array_agg(id) AS ids,
               weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass, array_agg(data)) AS rows
          FROM weir.followed_meters m JOIN weir.waiting_usage USING (source, meter), concat(usage ->> 'reason') hold
         WHERE reason = 'invalid' AND data IS NOT NULL AND (again OR NOT usage ? 'asked') AND weir.is_followed(m)
         GROUP BY source, meter, m.*, m.mapping, hold, id / 10000
    LOOP
        WITH found AS (
            DELETE FROM weir.waiting_usage w USING unnest(batch.ids, batch.rows) r (id, j)
             WHERE w.id = r.id AND j ->> 'weir_known' IS NOT NULL
         RETURNING jsonb_populate_record(NULL::weir.reading, usage || jsonb_build_object('tenant_key', j -> 'weir_known')))
        SELECT weir.record_changes(batch.source, NULL, ARRAY(TABLE found), now(), batch.hold) INTO batch.hold;
        UPDATE weir.waiting_usage SET usage = usage || '{"asked": true}' WHERE id = ANY (batch.ids) AND NOT usage ? 'asked';
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.find_tenants(boolean) FROM PUBLIC;

-- Applies one entry of usage.tables, and reports whether that has changed anything. Only then it locks the table.
CREATE OR REPLACE FUNCTION weir.follow_table(name text, mappings jsonb)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    shared   jsonb := jsonb_path_query_first(mappings, '$.*');
    target   regclass := shared ->> 'table';
    spans    boolean := shared ->> 'kind' = 'span';
    attached boolean := EXISTS (SELECT FROM weir.views WHERE mark = 'weir_xact' AND target = ANY (tables));
    changed  boolean := attached;
    keys     text;
    given    record;
    was      weir.followed_meters;
    m        weir.followed_meters;
    since    timestamptz;
    renamed  text; -- a pattern for quotes, and for the old and new names of columns
BEGIN
    PERFORM set_config('TimeZone', shared ->> 'zone', true);
    -- A text in the primary key may be an address or a secret.
    SELECT string_agg(format(CASE WHEN attname = 'id' OR atttypid = ANY ('{int2,int4,int8,uuid}'::regtype[]) THEN '%I'
                                  ELSE 'md5(to_json(%I)::text)' END, attname), ', ' ORDER BY array_position(indkey, attnum))
      INTO keys
      FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
     WHERE indrelid = target AND indisprimary;
    IF EXISTS (SELECT FROM pg_class
                WHERE oid = target AND (relispartition OR relkind = 'r' AND oid IN (SELECT inhparent FROM pg_inherits))
                   OR oid = ANY (target || ARRAY(SELECT relid FROM pg_partition_tree(target)))
                      AND (relkind NOT IN ('r', 'p') OR oid IN (SELECT srrelid FROM pg_subscription_rel)))
       OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = target AND tgfoid = to_regproc('citus_truncate_trigger')) THEN
        RAISE EXCEPTION 'triggers wouldn''t see all writes to %: see the limits in docs/following.md', target;
    ELSIF spans AND (keys IS NULL OR attached OR pg_partition_root(target) IS NOT NULL) THEN
        RAISE EXCEPTION 'until needs a table with a primary key, and without partitions or an attachment by mark';
    END IF;

    FOR given IN SELECT * FROM jsonb_each(mappings) LOOP
        DELETE FROM weir.followed_meters WHERE (source, meter) = (name, given.key) RETURNING * INTO was;
        m := was;
        m.source := name;
        m.meter := given.key;
        m.mapping := given.value;
        m.relation := target;
        m.row_key := format('left(concat_ws('':'', %L, %s), 240)', name,
                            coalesce(keys, format(E'extract(epoch FROM (%s\n)::timestamptz)', shared ->> 'at')));
        SELECT jsonb_object_agg(attname, attnum) INTO m.columns
          FROM pg_attribute, jsonb_each_text(m.mapping - '{table,kind,zone}'::text[] || jsonb_build_object('id', keys))
         WHERE attrelid = target AND attnum > 0
           AND value ~* format('(?<!\w)%s(?!\w)', regexp_replace(attname, '\W', '\\\&+', 'g'));
        EXECUTE weir.readings_sql(ARRAY[m], format('(TABLE %s LIMIT 0)', target));
        IF (m.mapping, m.row_key) IS DISTINCT FROM (was.mapping, was.row_key) OR NOT weir.is_followed(m) THEN
            changed := true;
            since := CASE WHEN NOT attached AND m.mapping -> 'since' IS DISTINCT FROM was.mapping -> 'since'
                          THEN m.mapping ->> 'since' END;
            IF since < coalesce(was.began, 'infinity') THEN
                m.began := since;
                m.unread := range_merge(tstzrange(since, was.began), coalesce(was.unread, 'empty'));
                m.trusted_at := CASE WHEN was.unread IS NULL
                    AND NOT EXISTS (SELECT FROM weir.windows WHERE meter = m.meter AND last_at <@ m.unread)
                    AND NOT EXISTS (SELECT FROM weir.usage WHERE meter = m.meter AND at <@ m.unread) THEN now() END;
            END IF;
            EXECUTE format('LOCK %s IN %s EXCLUSIVE MODE', target,
                           CASE WHEN attached THEN 'ACCESS' ELSE 'SHARE ROW' END);
            IF m.began IS NULL THEN -- after the newest row, if that is quick to find
                EXECUTE format(E'SELECT CASE WHEN count(*) = 50000 THEN $1 ELSE least($1, coalesce(max(coalesce(%s,
                                 (%s\n)::timestamptz)) + ''1 us'', ''-infinity'')) END FROM (TABLE %s LIMIT $2) %I',
                               shared ->> 'until', shared ->> 'at', target, (parse_ident(shared ->> 'table'))[2])
                   INTO m.began
                  USING clock_timestamp(), CASE WHEN shared ->> 'kind' LIKE '%counters' THEN 0 ELSE 50000 END;
            END IF;
            IF spans OR was.digest IS NOT NULL AND NOT weir.is_followed(was) THEN
                m.unread := tstzrange(least(lower(m.unread), m.mapped_from), NULL);
                m.trusted_at := CASE WHEN spans AND since IS NOT NULL AND was.began > now() - interval '90 days'
                                     THEN m.trusted_at
                                     WHEN was.began IS NULL THEN CASE WHEN since IS NULL THEN now() ELSE m.trusted_at END END;
            END IF;
            SELECT concat('"', string_agg(format('|\m%s\M', regexp_replace(col, '\W', '.', 'g')), '')) INTO renamed
              FROM jsonb_each(was.columns) a JOIN jsonb_each(m.columns) b USING (value), unnest(ARRAY[a.key, b.key]) col
             WHERE a.key <> b.key;
            IF EXISTS (
                SELECT FROM jsonb_each_text(was.mapping - '{table,since}'::text[]),
                            regexp_replace(value, renamed, '', 'g') earlier,
                            regexp_replace(m.mapping ->> key, renamed, '', 'g') later
                 WHERE earlier <> later -- a narrower filter still has only rows that were billed
                   AND NOT (key = 'where' AND (earlier = 'true' OR starts_with(later, earlier || ' AND ')))) THEN
                m.remapped_at := clock_timestamp();
            END IF;
            m.mapped_from := CASE WHEN was.began IS NULL THEN m.began
                                  WHEN m.mapping = was.mapping THEN m.mapped_from ELSE clock_timestamp() END;
        END IF;
        INSERT INTO weir.followed_meters SELECT m.*;
    END LOOP;
    IF attached THEN
        PERFORM weir.convert_attachment(name, target);
    END IF;
    IF changed THEN
        PERFORM weir.create_triggers(name, target);
    END IF;
    RETURN changed;
END
$function$;

-- Reports whether SQL of usage.tables may read another table: it has a query, or calls a function of the application's.
CREATE OR REPLACE FUNCTION weir.has_lookup(sql text)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT sql ~* '(select|table)\M|\.[\w\\"]+\s*\('
$function$;
REVOKE ALL ON ROUTINE weir.has_lookup(text) FROM PUBLIC;

-- Reports whether an event that is dated before billing began was inserted since. Its changes are billed too if it has
-- a primary key, under which weir.spans notes it. A meter's since is a bound for all rows.
CREATE OR REPLACE FUNCTION weir.is_new_row(name text, r weir.reading, inserted boolean)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    m weir.followed_meters := (SELECT f FROM weir.followed_meters f WHERE (source, meter) = (name, r.meter));
BEGIN
    IF m.mapping ? 'since' THEN
        RETURN false;
    ELSIF NOT m.mapping ? 'key' AND m.row_key !~ 'epoch FROM' THEN -- unlike a SELECT, this takes no predicate lock
        INSERT INTO weir.spans AS s (meter, key, seen, seen_at)
        VALUES (r.meter, r.key, jsonb_build_object('meter', r.meter, 'key', r.key), CASE WHEN inserted THEN now() END)
            ON CONFLICT (meter, key) DO UPDATE SET seen_at = coalesce(excluded.seen_at, s.seen_at)
        RETURNING seen_at IS NOT NULL INTO inserted;
    END IF;
    RETURN inserted;
END
$function$;
REVOKE ALL ON ROUTINE weir.is_new_row(text,weir.reading,boolean) FROM PUBLIC;

-- Returns the JSON of a column or key without the texts that some SQL doesn't name, such as prompts. An object or array
-- stays whole if the SQL names it other than as a step of a path.
CREATE OR REPLACE FUNCTION weir.named_texts(document jsonb, name text, sql text, depth integer)
 RETURNS jsonb
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    type text := jsonb_typeof(document);
    step text := $$\w+(?=["')\]\s]*(::\w+[)\s]*)?(->|#>|\[|@>|\?)|,[^'{}]*\})$$;
BEGIN
    IF type IN ('number', 'boolean', 'null') OR regexp_split_to_array(lower(name), '\W+') <@ regexp_split_to_array(
        lower(CASE type WHEN 'string' THEN sql ELSE regexp_replace(sql, step, '', 'g') END), '\W+') THEN
        RETURN document;
    ELSIF type = 'string' OR depth = 0 THEN
        RETURN 'null';
    ELSIF type = 'array' THEN
        RETURN to_jsonb(ARRAY(SELECT weir.named_texts(value, name, sql, depth - 1) FROM jsonb_array_elements(document)));
    END IF;
    RETURN (SELECT coalesce(jsonb_object_agg(key, weir.named_texts(value, key, sql, depth - 1)), '{}')
              FROM jsonb_each(document));
END
$function$;
REVOKE ALL ON ROUTINE weir.named_texts(jsonb,text,text,integer) FROM PUBLIC;

-- Returns a query with one column: the weir.reading of each meter, for each row of a relation in its order.
-- A line ends after each piece of the settings, which may end in a comment.
CREATE OR REPLACE FUNCTION weir.readings_sql(meters weir.followed_meters[], relation text)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT format(E'SELECT unnest(ARRAY[%s]) FROM (SELECT *, (%s\n)::text AS weir_tenant FROM %s %4$I OFFSET 0) %4$I',
              string_agg(format(
                  E'ROW(%L, %L, %L, weir_tenant, CASE WHEN (%s\n) THEN (%s\n)::numeric END, (%s\n)::timestamptz, '
                  '%s, (%s\n)::jsonb, (%s\n), %s)::weir.reading',
                  meter, kind, began, "where", value, at, until, dimensions, coalesce(key, row_key),
                  CASE WHEN weir.has_lookup(tenant) THEN
                       format(E'CASE WHEN weir_tenant IS NULL AND (%s\n) THEN weir.named_texts(to_jsonb(%I.*), NULL, %L, 8)::text END',
                              "where", (parse_ident("table"))[2], tenant) ELSE 'NULL' END),
                  ', ' ORDER BY meter),
              min(tenant), readings_sql.relation, min((parse_ident("table"))[2]))
  FROM unnest(meters), jsonb_to_record(mapping)
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, until text, dimensions text, key text)
$function$;

-- Records what rows of a followed table bill, or sets it aside. olds and news have their readings in the same order;
-- olds is NULL for new rows, and news for deleted ones. hold is a reason to set all aside, '' if all are meant, or
-- 'moving' for the spans of a data migration. It returns how many readings there are.
--
-- IT MUST NOT FAIL, and catches no error: a block that did would take a subtransaction's id for each statement.
CREATE OR REPLACE FUNCTION weir.record_changes(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, hold text)
 RETURNS integer
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    o       weir.reading;
    n       weir.reading;
    changes weir.reading[];
    entries weir.reading[];
    billed  weir.reading[];
    lookup  jsonb;
    day_ago timestamptz := moment - interval '24 hours';
    aged    jsonb; -- for each meter, how many older events this session has written since the time under ''
BEGIN
    FOR i IN 1..coalesce(cardinality(news), cardinality(olds), 0) LOOP
        n := news[i];
        IF olds IS NULL THEN
            IF n.at < n.began AND n.kind <> 'span' AND hold IS NULL THEN
                n.began := CASE WHEN NOT weir.is_new_row(source, n, true) THEN n.began END;
            END IF;
            entries := entries || n;
        ELSE
            o := olds[i];
            CONTINUE WHEN o = n;
            IF o.kind <> 'span' THEN
                CONTINUE WHEN news IS NULL;
                IF o.at < o.began AND weir.is_new_row(source, o, false) THEN
                    o.began := NULL;
                    n.began := NULL;
                END IF;
                changes := weir.difference(o, n, moment);
                CONTINUE WHEN changes IS NULL;
                FOREACH n IN ARRAY changes LOOP
                    IF changes[1].value < 0 AND n.kind IN ('sum', 'count') THEN
                        n.reason := coalesce((SELECT 'remapped' FROM weir.followed_meters f
                                               WHERE (f.source, meter) = (record_changes.source, n.meter)
                                                 AND o.at < remapped_at), n.reason);
                    END IF;
                    entries := entries || n;
                END LOOP;
            ELSIF news IS NULL THEN
                PERFORM weir.record_span(o, moment, true);
                UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('until', moment)
                 WHERE usage ->> 'key' = o.key COLLATE "C" AND o.until > moment;
                CONTINUE;
            ELSE
                IF o.until > o.began AND o.until < moment - interval '90 days' AND o.value <> 0 AND weir.recordable(o) THEN
                    DELETE FROM weir.spans WHERE (meter, key) = (o.meter, o.key); -- as weir.review_rows does
                    CONTINUE WHEN n.tenant_key IS NULL;
                    n.began := o.until;
                    INSERT INTO weir.waiting_usage (source, meter, reason, usage, was)
                    SELECT source, n.meter, 'unknown', jsonb_build_object('tenant_key', o.tenant_key), to_jsonb(o)
                     WHERE (hold = 'moving' OR n.at >= o.until OR n.until >= o.until
                            AND (o.tenant_key, o.value, o.at) = (n.tenant_key, n.value, n.at)) IS NOT TRUE;
                END IF;
                DELETE FROM weir.waiting_usage WHERE usage ->> 'key' = o.key COLLATE "C" AND meter = o.meter;
                UPDATE weir.spans SET key = n.key, seen = seen || jsonb_build_object('key', n.key)
                 WHERE (meter, key) = (o.meter, o.key) AND o.key <> n.key
                   AND NOT EXISTS (SELECT FROM weir.spans WHERE (meter, key) = (n.meter, n.key));
                IF n.tenant_key IS NULL THEN -- anonymised
                    SELECT max(seen ->> 'tenant_key'), coalesce(max(seen ->> 'value')::numeric, n.value)
                      INTO n.tenant_key, n.value
                      FROM weir.spans WHERE (meter, key) = (n.meter, n.key);
                END IF;
                entries := entries || n;
            END IF;
        END IF;
        IF coalesce(n.until, n.at) < day_ago THEN
            CONTINUE WHEN hold IS NOT NULL OR coalesce(n.until, n.at) < n.began OR n.kind LIKE '%counters' OR n.value = 0;
            aged := coalesce(aged, nullif(current_setting('weir.aged', true), '')::jsonb);
            IF ((aged ->> '')::timestamptz > now() - interval '1 hour') IS NOT TRUE THEN
                aged := jsonb_build_object('', now());
            END IF;
            aged[n.meter] := coalesce(aged[n.meter]::int, 0) + 1;
            IF aged[n.meter]::int >= 1000 THEN -- a backfill is held for as long as it runs
                aged[''] := to_jsonb(now());
            END IF;
        END IF;
    END LOOP;
    IF aged IS NOT NULL THEN
        PERFORM set_config('weir.aged', aged::text, false);
    END IF;

    FOREACH n IN ARRAY coalesce(entries, '{}') LOOP
        IF n.kind LIKE '%counters' AND hold IS DISTINCT FROM '' THEN
            n.at := moment;
        END IF;
        CONTINUE WHEN (n.kind <> 'span' OR olds IS NULL) AND (n.value IS NULL
                   OR n.value = 0 AND n.kind NOT IN ('max', 'unique', 'last', 'time_weighted')
                   OR n.at >= '2000-01-01Z' AND coalesce(n.until, n.at) < n.began);
        lookup := CASE WHEN n.reason LIKE '{%' THEN n.reason END;
        n.reason := CASE
            WHEN hold IS NOT NULL THEN nullif(hold, '')
            WHEN coalesce(n.until, n.at) < day_ago AND (aged[n.meter]::int >= 1000 OR n.began IS NULL AND olds IS NULL)
            THEN 'old'
            WHEN lookup IS NULL THEN n.reason END;
        IF n.value IS NOT NULL AND NOT weir.recordable(n) THEN
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, data)
            VALUES (source, n.meter, 'invalid', to_jsonb(n), CASE WHEN n.tenant_key IS NULL THEN lookup END);
        ELSIF n.reason <> 'moving' THEN
            INSERT INTO weir.waiting_usage (source, meter, reason, usage)
            VALUES (source, n.meter, n.reason, to_jsonb(n));
        ELSIF n.kind = 'span' THEN
            PERFORM weir.record_span(n, moment, false);
        ELSE
            billed := billed || n;
        END IF;
    END LOOP;
    IF billed IS NOT NULL THEN
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, meter, value, at, dimensions, key FROM unnest(billed);
    END IF;
    RETURN cardinality(coalesce(news, olds));
END
$function$;

-- Is weir.record_changes for rows in JSON, and one meter. It sets aside the rows for which the mapping fails, and finds
-- them by halving.
CREATE OR REPLACE FUNCTION weir.record_rows(m weir.followed_meters, relation regclass, olds jsonb[], news jsonb[], moment timestamp with time zone, hold text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known  weir.followed_meters := m; -- also reads the tenant that a row had when it was set aside
    half   int := cardinality(coalesce(news, olds)) / 2;
    query  text;
    before weir.reading[];
    after  weir.reading[];
    single boolean := half = 0; -- the cause may be in the only row
    waited weir.waiting_usage;
BEGIN
    known.mapping['tenant'] := to_jsonb(format(E'coalesce(weir_known, (%s\n)::text)', m.mapping ->> 'tenant'));
    BEGIN
        SELECT format('SELECT nullif(ARRAY(%s), ''{}'')', weir.readings_sql(ARRAY[known],
               format('(SELECT r.* FROM unnest($1) j, jsonb_to_record(j) r (weir_known text, %s))',
                      string_agg(format('%I %s', attname, format_type(atttypid, atttypmod)), ', '))))
          INTO query
          FROM pg_attribute
         WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname;
        EXECUTE query INTO before USING olds;
        EXECUTE query INTO after USING news;
    EXCEPTION WHEN OTHERS OR assert_failure THEN
        query := NULL;
        IF SQLSTATE !~ '^(2|P)' THEN -- the cause isn't in a row
            half := 0;
            single := false;
        END IF;
    END;
    IF query IS NULL AND half = 0 THEN
        olds := weir.rows_to_keep(m, relation, olds);
        news := weir.rows_to_keep(m, relation, news);
    END IF;
    -- A change of a row that waits may correct it. SERIALIZABLE writers leave that to weir.catch_up: they would conflict.
    IF query IS NULL AND single AND olds IS NOT NULL AND news IS NOT NULL
       AND (moment < now() OR current_setting('transaction_isolation') <> 'serializable') THEN
        DELETE FROM weir.waiting_usage
         WHERE id = (SELECT id FROM weir.waiting_usage
                      WHERE (source, meter, reason, data) = (m.source, m.meter, 'unreadable', olds[1])
                      LIMIT 1 FOR UPDATE SKIP LOCKED)
        RETURNING * INTO waited;
    END IF;
    IF waited.id IS NOT NULL THEN
        PERFORM weir.record_rows(m, relation, CASE WHEN waited.was IS NOT NULL THEN ARRAY[waited.was] END, news, moment,
                                 coalesce(waited.usage ->> 'reason', hold));
    ELSIF query IS NOT NULL THEN
        PERFORM weir.record_changes(m.source, before, after, moment, hold);
    ELSIF half > 0 THEN
        PERFORM weir.record_rows(m, relation, olds[:half], news[:half], moment, hold),
                weir.record_rows(m, relation, olds[half + 1:], news[half + 1:], moment, hold);
    ELSE
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at, columns)
        SELECT m.source, m.meter, 'unreadable', jsonb_build_object('reason', hold), o, n, moment,
               (SELECT jsonb_object_agg(attname, attnum) || jsonb_build_object('', min(attrelid))
                  FROM pg_attribute WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname)
          FROM unnest(olds, news) r (o, n)
         WHERE o IS DISTINCT FROM n;
    END IF;
END
$function$;

-- Bills a row with a start and an end as it is now. These are the rules for such rows.
CREATE OR REPLACE FUNCTION weir.record_span(n weir.reading, moment timestamp with time zone, deleted boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    known weir.spans;
    o     weir.reading;
    piece weir.reading;
    kept  weir.reading[];
    steps weir.reading[]; -- the levels to record
    cut   timestamptz;    -- the new reading holds from here on
BEGIN
    -- Unlike a SELECT, this takes no predicate lock.
    INSERT INTO weir.spans AS s (meter, key) VALUES (n.meter, n.key)
        ON CONFLICT (meter, key) DO UPDATE SET seen = s.seen RETURNING * INTO known;
    IF moment < now() AND moment < known.seen_at THEN -- the change has waited, and a later one is recorded
        RETURN;
    END IF;
    o := jsonb_populate_record(o, known.seen);
    IF deleted THEN
        n := o;
        n.until := least(o.until, moment);
    ELSIF n.reason = 'moving' THEN -- a data migration can end or start a row, but changes no quantity
        IF o.value IS NOT NULL AND o.until > moment THEN
            n.until := least(n.until, CASE WHEN n.value IS NULL THEN moment END);
            n.value := o.value;
            n.at := o.at;
        ELSIF o.value IS NULL OR n.until > moment THEN
            n.began := moment;
            known.pieces := NULL;
        ELSE
            RETURN;
        END IF;
    END IF;
    n.began := greatest(n.began, o.began);
    cut := CASE
        WHEN (o.tenant_key, o.value, o.at, o.dimensions) = (n.tenant_key, n.value, n.at, n.dimensions)
        THEN least(o.until, n.until)
        WHEN n.at >= o.until THEN n.at -- started again
        WHEN o.value IS NULL OR n.value IS NULL OR o.at <> n.at THEN '-infinity'
        WHEN o.until > moment THEN least(moment, n.until)
        WHEN o.tenant_key <> n.tenant_key
        THEN least((SELECT begins FROM weir.period(o.tenant_key, o.meter, moment)), n.until)
        ELSE '-infinity' END;
    FOR piece IN SELECT * FROM jsonb_populate_recordset(NULL::weir.reading, known.pieces) LOOP
        IF piece.until = cut AND cut < n.until AND piece.at > greatest(cut - interval '1 day', n.at) THEN
            cut := piece.at; -- an end that moves on every minute makes one piece a day
        END IF;
        IF piece.until > cut THEN
            piece.until := greatest(piece.at, cut);
            steps := steps || piece;
            steps[cardinality(steps)].at := NULL; -- its start is recorded
        END IF;
        IF piece.at < piece.until AND (n.at >= o.until) IS NOT TRUE THEN -- no later change concerns an earlier run
            kept := kept || piece;
        END IF;
    END LOOP;
    piece := n;
    piece.at := greatest(n.at, n.began, cut);
    piece.key := left(n.key, 60) || '#' || left(md5(gen_random_uuid()::text), 12);
    IF piece.at < n.until AND n.value <> 0 THEN
        steps := steps || piece;
        kept := kept || piece;
    END IF;
    INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
    SELECT tenant_key, meter, level, since, dimensions, key
      FROM unnest(steps), LATERAL (VALUES (value, at), (0, until)) l (level, since)
     WHERE since < '2200-01-01Z';
    IF deleted THEN
        DELETE FROM weir.spans WHERE (meter, key) = (known.meter, known.key);
    ELSE
        INSERT INTO weir.spans (meter, key) VALUES (n.meter, n.key)
            ON CONFLICT (meter, key) DO UPDATE SET seen = to_jsonb(n), seen_at = moment, pieces = to_jsonb(kept);
    END IF;
END
$function$;

-- Gives a refund to the tenant that was billed for the row, and forgets the rows that ended long ago.
--
-- A trigger refunds the tenant that a lookup finds today, who is another if the row's parent has moved. The row's
-- recorded usage then adds up to less than 0 for that tenant, and to more for an earlier one. Usage that waits might
-- explain the same sums, so it puts the review off.
CREATE OR REPLACE FUNCTION weir.review_rows()
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    m     weir.followed_meters;
    ended xid8 := pg_snapshot_xmin(pg_current_snapshot());
    keys  text[];
    first timestamptz;
    floor xid8; -- earlier transactions ended before those events
BEGIN
    FOR m IN SELECT * FROM weir.followed_meters f
              WHERE mapping ->> 'kind' IN ('sum', 'count') AND weir.has_lookup(mapping ->> 'tenant')
                AND row_key !~ 'epoch FROM'
                AND (reviewed > ended OR EXISTS (SELECT FROM weir.usage WHERE xact >= coalesce(reviewed, '0') AND meter = f.meter))
                FOR UPDATE SKIP LOCKED
    LOOP
        floor := CASE WHEN m.reviewed <= ended THEN m.reviewed ELSE '0' END; -- a copy has other ids
        SELECT array_agg(key), min(at) INTO keys, first
          FROM weir.usage WHERE xact >= floor AND meter = m.meter AND value < 0 AND starts_with(key, m.source || ':');
        SELECT least(coalesce(max(hi), '0'), floor) INTO floor
          FROM weir.usage_partitions WHERE newest < first - interval '1 hour';
        WITH shares AS (
            SELECT key, at, tenant_key, dimensions, sum(value) AS total, min(xact) AS xact
              FROM weir.usage
             WHERE keys IS NOT NULL AND xact >= floor AND meter = m.meter AND key IN (SELECT unnest(keys))
             GROUP BY 1, 2, 3, 4
        ), lined AS ( -- what is billed and what is refunded, each end to end
            SELECT *, numrange(sum(abs(total)) OVER side - abs(total), sum(abs(total)) OVER side) AS part
              FROM shares
            WINDOW side AS (PARTITION BY key, at, total > 0 ORDER BY xact, tenant_key, dimensions)
        )
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant, m.meter, sign * (upper(b.part * r.part) - lower(b.part * r.part)), at, series, key
          FROM lined b JOIN lined r USING (key, at),
               LATERAL (VALUES (b.tenant_key, b.dimensions, -1), (r.tenant_key, r.dimensions, 1)) v (tenant, series, sign)
         WHERE b.total > 0 AND r.total < 0 AND b.xact < r.xact AND b.part && r.part
           AND NOT EXISTS (SELECT FROM weir.waiting_usage WHERE meter = m.meter AND reason <> 'invalid');
        CONTINUE WHEN EXISTS (SELECT FROM weir.waiting_usage WHERE meter = m.meter AND reason <> 'invalid');
        UPDATE weir.followed_meters SET reviewed = ended WHERE (source, meter) = (m.source, m.meter);
    END LOOP;
    DELETE FROM weir.spans
     WHERE (meter, key) IN (SELECT meter, key FROM weir.spans
                             WHERE seen_at IS NULL OR (seen ->> 'until')::timestamptz < now() - interval '91 days'
                             LIMIT 100000 FOR UPDATE SKIP LOCKED);
END
$function$;
REVOKE ALL ON ROUTINE weir.review_rows() FROM PUBLIC;

-- Prepares rows in JSON to wait. Each gets its tenant as weir_known, since a lookup may find none later, and its
-- documents lose the texts that the mapping doesn't name. A renamed column counts under the name that the mapping has.
CREATE OR REPLACE FUNCTION weir.rows_to_keep(m weir.followed_meters, relation regclass, rows jsonb[])
 RETURNS jsonb[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    sql     text := (SELECT string_agg(value, ' ') FROM jsonb_each_text(m.mapping - '{table,kind,zone}'::text[]));
    names   jsonb;
    list    text;
    tenants text[];
BEGIN
    SELECT jsonb_object_agg(attname, key),
           string_agg(format('(j ->> %L)::%s AS %I', attname, format_type(atttypid, atttypmod), key), ', ')
      INTO names, list
      FROM jsonb_each(m.columns), LATERAL (
           SELECT * FROM pg_attribute
            WHERE attrelid = relation AND NOT attisdropped
              AND (attname = key OR attrelid = m.relation AND to_jsonb(attnum) = value)
            ORDER BY attname <> key LIMIT 1) a;
    BEGIN
        EXECUTE format(E'SELECT ARRAY(SELECT (%s\n)::text FROM (SELECT %s FROM unnest($1) j) %I)', m.mapping ->> 'tenant',
                       list, (parse_ident(m.mapping ->> 'table'))[2]) INTO tenants USING rows;
    EXCEPTION WHEN OTHERS OR assert_failure THEN -- the tenants stay unknown
    END;
    RETURN nullif(ARRAY(
        SELECT CASE WHEN j ? 'weir_known' THEN j
                    ELSE j || coalesce((SELECT jsonb_object_agg(key, weir.named_texts(value, names ->> key, sql, 8))
                                          FROM jsonb_each(j) WHERE jsonb_typeof(value) IN ('object', 'array')), '{}')
               END || jsonb_build_object('weir_known', coalesce(j ->> 'weir_known', tenant))
          FROM unnest(rows, tenants) r (j, tenant)), '{}');
END
$function$;
REVOKE ALL ON ROUTINE weir.rows_to_keep(weir.followed_meters,regclass,jsonb[]) FROM PUBLIC;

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
            ELSE format('weir_r.at >= greatest(%L, now() - interval ''24 hours'')', max(greatest(began, remapped_at))) END,
       array_agg(meter), CASE WHEN min(kind) LIKE '%counters' THEN 'clock_timestamp()' ELSE 'weir_r.at' END,
       CASE WHEN weir.has_lookup(min(tenant)) THEN -- weir.review_rows needs a row's usage under its present key
            format('ELSIF (SELECT %s FROM old_rows %I) <> (SELECT %1$s FROM new_rows %2$I) THEN weir_same := false;',
                   min(row_key), min((parse_ident("table"))[2])) END)
  FROM unnest(meters), jsonb_to_record(mapping)
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, dimensions text)
HAVING bool_and(kind ~ 'sum|count')
$function$;
-- +goose StatementEnd
