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
    key_index oid; -- NULL: the primary key
    keys     text;
    given    record;
    was      weir.followed_meters;
    m        weir.followed_meters;
    since    timestamptz;
    ahead    timestamptz; -- of the latest event that is recorded, which may lie in the future
    renamed  text; -- a pattern for quotes, and for the old and new names of columns
BEGIN
    PERFORM set_config('TimeZone', shared ->> 'zone', true);
    -- The counter of a period goes by a unique key with that period, which stays if the row returns under a new id.
    SELECT indexrelid INTO key_index
      FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
     WHERE indrelid = target AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL AND indnatts = indnkeyatts
     GROUP BY indexrelid, indisprimary
    HAVING bool_or(weir.mentions(shared ->> 'period_start', attname)) AND bool_and(attgenerated <> 'v')
       AND bool_and(attnotnull OR weir.mentions(concat_ws(' ', shared ->> 'period_start', shared ->> 'tenant'), attname))
     ORDER BY indisprimary, indexrelid::regclass::text
     LIMIT 1;
    -- A text in the key may be an address or a secret.
    SELECT string_agg(format(CASE WHEN attname = 'id' OR atttypid = ANY ('{int2,int4,int8,uuid}'::regtype[]) THEN '%I'
                                  ELSE 'md5(to_json(%I)::text)' END, attname), ', ' ORDER BY array_position(indkey, attnum))
      INTO keys
      FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
     WHERE indrelid = target AND coalesce(indexrelid = key_index, indisprimary);
    IF EXISTS (SELECT FROM weir.unseen_writes(target)) THEN
        RAISE EXCEPTION 'triggers wouldn''t see all writes to %: see the limits in docs/billing/following.md', target;
    ELSIF spans AND (keys IS NULL OR attached OR pg_partition_root(target) IS NOT NULL) THEN
        RAISE EXCEPTION 'the setting until needs a table that has a primary key, isn''t partitioned, and isn''t attached '
                        'with weir usage attach';
    ELSIF shared ? 'period_start' AND keys IS NULL AND NOT shared ? 'reinserted'
          AND NOT EXISTS (SELECT FROM weir.followed_meters WHERE source = name AND mapping ? 'period_start') THEN
        RAISE EXCEPTION '% has no key that identifies a row, so weir can''t tell whether a new row replaces an earlier total or '
                        'adds to it. Add a unique key on its tenant and period. Or set "reinserted: replaces" if rows '
                        'are deleted and inserted again with a new total, and otherwise "reinserted: adds"', target;
    END IF;

    IF shared ->> 'kind' NOT LIKE '%counters'
       AND EXISTS (SELECT FROM weir.followed_meters WHERE source = name AND mapping <> mappings -> meter) THEN
        SELECT greatest(max(at), (SELECT max(last_at) FROM weir.windows
                                   WHERE mappings ? meter AND date_bin('1 hour', from_at, '2000-01-01Z') > now() - interval '2 days'))
               + '1 us' INTO ahead
          FROM weir.usage
         WHERE mappings ? meter AND xact >= (SELECT pg_snapshot_xmin(snapshot) FROM weir.cursors WHERE source = 'usage');
    END IF;
    FOR given IN SELECT * FROM jsonb_each(mappings) LOOP
        DELETE FROM weir.followed_meters WHERE (source, meter) = (name, given.key) RETURNING * INTO was;
        m := was;
        m.source := name;
        m.meter := given.key;
        m.mapping := given.value;
        m.relation := target;
        m.partitions := coalesce(nullif(was.partitions, '{}'), weir.partition_files(target));
        m.special := weir.special_columns(m.mapping);
        IF (m.mapping, m.special) IS DISTINCT FROM (was.mapping, was.special) OR was.misread IS NOT NULL THEN
            BEGIN
                m.resolved := weir.resolve_mapping(m.mapping);
                m.misread := NULL;
            EXCEPTION WHEN SQLSTATE 'WR001' THEN
                IF m.mapping IS DISTINCT FROM was.mapping THEN
                    RAISE EXCEPTION '%', SQLERRM;
                END IF;
                m.misread := SQLERRM; -- settings that are in use stay, and weir doctor fails
            END;
        END IF;
        m.row_key := format('left(concat_ws('':'', %L, %s), 240)', name,
                            coalesce(keys, format(E'extract(epoch FROM (%s\n)::timestamptz)', weir.mapping_sql(m) ->> 'at')));
        IF shared ->> 'kind' = 'period_counters' THEN -- each period of a row has its own key, as in quotas:7@2026-03-01T00:00:00
            m.row_key := format(
                E'concat(left(concat_ws('':'', %L, %s), 230), ''@'', to_char((%s\n)::timestamptz, ''YYYY-MM-DD"T"HH24:MI:SS''))', name,
                coalesce(keys, format(E'md5(concat(weir_tenant, (%s\n)::jsonb))', weir.mapping_sql(m) ->> 'dimensions')),
                weir.mapping_sql(m) ->> 'period_start');
        END IF;
        SELECT jsonb_object_agg(attname, attnum) INTO m.columns
          FROM pg_attribute, weir.mapping_pieces(weir.mapping_sql(m) || jsonb_build_object('id', keys))
         WHERE attrelid = target AND attnum > 0 AND weir.mentions(sql, attname);
        EXECUTE weir.readings_sql(ARRAY[m], format('(TABLE %s LIMIT 0)', target));
        IF (m.mapping, m.resolved, m.row_key) IS DISTINCT FROM (was.mapping, was.resolved, was.row_key)
           OR NOT weir.is_followed(m) THEN
            changed := true;
            since := CASE WHEN NOT attached AND m.mapping -> 'since' IS DISTINCT FROM was.mapping -> 'since'
                          THEN m.mapping ->> 'since' END;
            IF since < coalesce(was.began, 'infinity') THEN
                m.began := since;
                IF since < now() THEN
                    m.backfilled_to := greatest(was.backfilled_to, least(was.began, clock_timestamp()));
                END IF;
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
            IF EXISTS (SELECT FROM jsonb_each_text(weir.mapping_sql(was) - '{table,since,reinserted}'::text[])
                        WHERE regexp_replace(value, renamed, '', 'g') <> regexp_replace(weir.mapping_sql(m) ->> key, renamed, '', 'g'))
               OR shared ->> 'kind' = 'period_counters' AND m.row_key <> was.row_key THEN -- its shares may have other keys
                m.mapped_from := clock_timestamp();
                m.remapped_at := greatest(clock_timestamp(), ahead);
                m.earlier := to_jsonb(was) - 'earlier';
                m.shared_from := NULL;
                PERFORM weir.offer_moved_counters(m, was) WHERE shared ->> 'kind' LIKE '%counters' AND was.mapping ->> 'kind' LIKE '%counters';
            ELSIF was.began IS NULL OR was.mapped_from = was.began THEN
                m.mapped_from := m.began;
            END IF;
            IF since IS NOT NULL AND greatest(since, was.began) < m.remapped_at AND NOT spans THEN
                m.admitted := tstzrange(greatest(since, was.began), m.remapped_at);
            END IF;
        END IF;
        INSERT INTO weir.followed_meters SELECT m.*;
    END LOOP;
    IF attached THEN
        PERFORM weir.convert_attachment(name, target);
    END IF;
    IF EXISTS (SELECT FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
                WHERE p.oid = to_regproc('weir.table_' || name) AND proowner <> nspowner) THEN
        changed := true;
    END IF;
    changed := changed OR shared ->> 'kind' !~ '^(lifetime_|restarting_|)counters' AND CASE WHEN pg_partition_root(target) IS NULL THEN 2 ELSE 4 END > (
        SELECT count(*) FROM pg_trigger WHERE tgrelid = target AND tgenabled = 'A' AND tgname ~ ('^weir_' || name || '_(.*delete|empty)$'));
    IF changed THEN
        PERFORM weir.create_triggers(name, target);
    END IF;
    RETURN changed;
END
$function$;
