-- +goose Up

-- +goose StatementBegin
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
    PERFORM weir.settle_remapped();
END
$function$;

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
            IF EXISTS (SELECT FROM jsonb_each_text(was.mapping - '{table,since}'::text[])
                        WHERE regexp_replace(value, renamed, '', 'g') <> regexp_replace(m.mapping ->> key, renamed, '', 'g')) THEN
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
    totals  numeric[]; -- for an entry that is the difference of a row of other settings, that row's new value
    entry   int := 0;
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
                FOREACH n IN ARRAY changes LOOP -- the old reading may not be what was billed
                    IF n.kind IN ('sum', 'count') OR n.kind LIKE '%counters' AND o.value IS NULL THEN
                        n.reason := coalesce((
                            SELECT CASE WHEN n.kind IN ('sum', 'count') THEN CASE WHEN o.at < remapped_at THEN 'remapped' END
                                        WHEN remapped_at IS NOT NULL OR mapping ->> 'where' <> 'true' THEN 'reset' END
                              FROM weir.followed_meters f
                             WHERE (f.source, meter) = (record_changes.source, n.meter)), n.reason);
                    END IF;
                    entries := entries || n;
                    IF n.reason = 'remapped' AND cardinality(changes) = 1 THEN
                        totals[cardinality(entries)] := n.value + coalesce(o.value, 0);
                    END IF;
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
        entry := entry + 1;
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
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, was)
            VALUES (source, n.meter, n.reason, to_jsonb(n), CASE n.reason WHEN 'remapped' THEN to_jsonb(totals[entry]) END);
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
    PERFORM weir.settle_remapped();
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

-- Bills the changes of rows that other settings have billed, by the usage that is recorded under their keys. A rise
-- bills no more than the row still lacks, and a fall refunds no more than it has cost. What can't be told so, as after
-- that usage is gone, loses its value in the column was, and waits for a person.
CREATE OR REPLACE FUNCTION weir.settle_remapped()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_hashjoin TO 'on'
 SET enable_seqscan TO 'on'
AS $function$
DECLARE
    m weir.followed_meters;
BEGIN
    FOR m IN SELECT * FROM weir.followed_meters
              WHERE (source, meter) IN (SELECT source, meter FROM weir.waiting_usage WHERE reason = 'remapped' AND was IS NOT NULL)
                FOR UPDATE SKIP LOCKED
    LOOP
        LOCK weir.usage IN ACCESS SHARE MODE;
        WITH changes AS (
            SELECT r.key COLLATE "C" AS key, min(r.tenant_key COLLATE "C") AS tenant, min(r.at) AS moment, array_agg(w.id) AS ids,
                   sum(r.value) AS change, (array_agg(w.was ORDER BY w.id DESC))[1] AS total,
                   (array_agg(r.dimensions ORDER BY w.id DESC))[1] AS series,
                   every(w.reason = 'remapped' AND w.was IS NOT NULL) AND count(DISTINCT (r.tenant_key, r.at)) = 1 AS plain
              FROM weir.waiting_usage w, jsonb_populate_record(NULL::weir.reading, w.usage) r
             WHERE (w.source, w.meter) = (m.source, m.meter)
             GROUP BY 1
        ), judged AS (
            SELECT c.*, coalesce(u.billed, 0) AS billed,
                   plain AND m.row_key !~ 'epoch FROM'
                   AND coalesce(u.alike AND (u.tenant_key, u.at) = (tenant, moment), change > 0)
                   AND moment > ALL (SELECT newest + interval '1 hour' FROM weir.usage_partitions
                                      WHERE emptied_at IS NOT NULL AND newest IS NOT NULL) AS known
              FROM changes c
              LEFT JOIN (SELECT key COLLATE "C" AS key, sum(value) AS billed,
                                min(tenant_key COLLATE "C") AS tenant_key, min(at) AS at, count(DISTINCT (tenant_key, at)) = 1 AS alike
                           FROM weir.usage
                          WHERE meter = m.meter AND key COLLATE "C" IN (SELECT key FROM changes WHERE plain)
                          GROUP BY 1) u USING (key)
        ), unknown AS (
            UPDATE weir.waiting_usage SET was = NULL
             WHERE reason = 'remapped' AND was IS NOT NULL AND id IN (SELECT unnest(ids) FROM judged WHERE NOT known)
        ), taken AS (
            DELETE FROM weir.waiting_usage WHERE id IN (SELECT unnest(ids) FROM judged WHERE known) RETURNING id
        )
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant, m.meter, amount, moment, series, key
          FROM judged, greatest(least(total::numeric - billed, change), CASE WHEN change > 0 THEN 0 ELSE -billed END) amount
         WHERE known AND amount <> 0 AND ids[1] IN (TABLE taken);
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.settle_remapped() FROM PUBLIC;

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

-- Lists what weir.configure would end or replace. A row with a source stands for a meter that it would remove.
CREATE OR REPLACE FUNCTION weir.to_confirm(settings jsonb)
 RETURNS TABLE(change text, source text, meter text)
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT format('Stop billing %s from %s. Later refunds are lost: if the table is only renamed, keep the entry %s and set its table.',
              meter, mapping ->> 'table', source), source, meter
  FROM weir.followed_meters
 WHERE settings ? 'tables'
   AND replace(settings #>> ARRAY['tables', source, meter, 'kind'], 'restarting_', '')
       IS DISTINCT FROM replace(mapping ->> 'kind', 'restarting_', '')
 UNION
SELECT format('Convert the attachment %s: bill its uncounted and escaped rows, and drop its view and %s.weir_xact.',
              substr(view, 8), t #>> '{}'), NULL, NULL
  FROM weir.views, jsonb_path_query(settings, '$.tables.*.*.table') t
 WHERE mark = 'weir_xact' AND to_regclass(t #>> '{}') = ANY (tables)
 UNION
SELECT 'Replace the view public.weir_customers with usage.customers_query. The view says:'
       || regexp_replace(definition, '[[:space:]]+', ' ', 'g'), NULL, NULL
  FROM pg_views
 WHERE (schemaname, viewname) = ('public', 'weir_customers') AND settings ->> 'customers' !~ 'weir_customers'
 ORDER BY 1
$function$;
-- +goose StatementEnd
