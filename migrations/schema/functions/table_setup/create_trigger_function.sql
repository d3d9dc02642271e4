-- Creates or replaces the function that records a followed table's usage. The mapping stands in it as static SQL, so
-- that Postgres keeps its plans but knows of no dependency on a column. weir.create_triggers says when it runs.
CREATE OR REPLACE FUNCTION weir.create_trigger_function(name text, relation regclass)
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
                       FROM unnest(meters), jsonb_object_keys(columns || coalesce(earlier -> 'columns', '{}')) col,
                            concat(mapping - 'table') sql,
                            regexp_replace((parse_ident(mapping ->> 'table'))[2], '\W', '.', 'g') alias
                      WHERE col IN (SELECT attname FROM pg_attribute WHERE attrelid = create_trigger_function.relation)
                     HAVING bool_or(weir.has_lookup(sql)) AND NOT bool_or(sql ~* (alias || '\M(?![\\"]*\.[^*])')));
    -- Each meter's earlier settings read the rows too, for as long as they can.
    earlier text := (SELECT string_agg(format($part$
                BEGIN
                    IF TG_LEVEL = 'ROW' THEN
                        weir_meter_old := ARRAY(%s);
                        weir_meter_new := ARRAY(%s);
                    ELSE
                        weir_meter_old := ARRAY(%s);
                        weir_meter_new := ARRAY(%s);
                    END IF;
                    FOR weir_i IN 1..cardinality(weir_meter_old) LOOP
                        weir_earlier_old[(weir_i - 1) * %5$s + %6$s] := weir_meter_old[weir_i];
                        weir_earlier_new[(weir_i - 1) * %5$s + %6$s] := weir_meter_new[weir_i];
                    END LOOP;
                EXCEPTION WHEN OTHERS OR assert_failure THEN
                END;$part$, weir.readings_sql(ARRAY[e], '(SELECT OLD.*)'), weir.readings_sql(ARRAY[e], '(SELECT NEW.*)'),
                            weir.readings_sql(ARRAY[e], format(rows, 'old')), weir.readings_sql(ARRAY[e], format(rows, 'new')),
                            cardinality(meters), ordinality), '')
                       FROM unnest(meters) WITH ORDINALITY m, jsonb_populate_record(NULL::weir.followed_meters,
                            CASE WHEN weir.has_lookup(m.earlier #>> '{mapping,tenant}')
                                 THEN jsonb_set(m.earlier, '{mapping,tenant}', '"NULL"') #- '{resolved,tenant}' ELSE m.earlier END) e
                      WHERE e.mapping ->> 'kind' ~ 'sum|count|span');
    looks   boolean := (SELECT bool_or(weir.has_lookup(concat(mapping - 'table', (m.earlier -> 'mapping') - 'table'))) FROM unnest(meters) m);
    body    text := format($body$
#variable_conflict use_column
DECLARE
    weir_old         weir.reading[]; -- these five are the arguments of weir.record_changes
    weir_new         weir.reading[];
    weir_earlier_old weir.reading[];
    weir_earlier_new weir.reading[];
    weir_handling    text;
    weir_meter_old   weir.reading[]; -- what one meter's earlier settings read
    weir_meter_new   weir.reading[];
    weir_wait        text %2$s;      -- the application's lock_timeout, if the mapping has a lookup
    weir_done        bigint := 0;    -- rows of earlier portions
    weir_read        int;
    weir_kept        text;           -- if the mapping has failed: the columns to keep,
    weir_was         jsonb[];        -- their old values,
    weir_data        jsonb[];        -- and their new ones
    weir_callers     text;
    weir_counter     text;           -- the setting that counts the running statements on a partitioned table
    weir_depth       int;
    weir_ignored     text;           -- an assignment costs less than PERFORM
BEGIN
    IF TG_NARGS > 0 THEN -- the table is partitioned
        IF TG_LEVEL = 'STATEMENT' THEN
            GET DIAGNOSTICS weir_callers = PG_CONTEXT;
            weir_counter := CASE TG_OP WHEN 'DELETE' THEN 'weir.out_' ELSE 'weir.in_' END || %1$L;
            weir_depth := coalesce(nullif(current_setting(weir_counter, true), ''), '0');
            IF weir_depth = 0 AND (TG_WHEN = 'AFTER'
                OR concat(current_query(), weir_callers) ~* 'merge[[:space:]]+into|^[[:space:]]*execute') THEN
                RETURN NULL;
            END IF;
            PERFORM set_config(weir_counter, (weir_depth + TG_ARGV[0]::int)::text, true);
        ELSIF TG_OP = 'DELETE' THEN
            PERFORM set_config('weir.moved_' || %1$L, to_json(OLD)::text, true);
            RETURN NULL;
        ELSIF current_setting('weir.moved_' || %1$L, true) <> '' THEN
            OLD := json_populate_record(NEW, current_setting('weir.moved_' || %1$L)::json);
            TG_OP := 'UPDATE';
            PERFORM set_config('weir.moved_' || %1$L, '', true);
        END IF;
    END IF;
    IF TG_WHEN = 'BEFORE' THEN
        RETURN NULL;
    ELSIF TG_OP = 'TRUNCATE' THEN
        PERFORM weir.end_spans(%1$L, NULL, NULL);
        INSERT INTO weir.deleted_rows (at, source, meter)
        SELECT 'infinity', source, meter FROM weir.followed_meters WHERE source = %1$L AND (%9$s) IS NOT TRUE;
        RETURN NULL;
    ELSIF TG_OP <> 'DELETE' THEN%8$s
    END IF;
    LOOP
        BEGIN -- THIS BLOCK ONLY READS, so it takes no subtransaction's id.
            IF weir_wait IS NOT NULL THEN
                weir_ignored := weir.begin_lookup(%1$L, %11$L);
            END IF;
            IF TG_LEVEL = 'ROW' THEN
                weir_old := CASE WHEN TG_OP <> 'INSERT' THEN ARRAY(%3$s) END;
                weir_new := CASE WHEN TG_OP <> 'DELETE' THEN ARRAY(%4$s) END;
            ELSIF TG_OP = 'INSERT' THEN
                weir_new := ARRAY(%6$s);
            ELSIF TG_OP = 'UPDATE' THEN
                SELECT ARRAY(%5$s), ARRAY(%6$s) INTO weir_old, weir_new;
            ELSE
                weir_old := ARRAY(%5$s);
            END IF;
            IF TG_OP = 'UPDATE' THEN
                weir_earlier_old := NULL;
                weir_earlier_new := NULL;%10$s
            END IF;
            IF weir_wait IS NOT NULL THEN
                weir_ignored := set_config('lock_timeout', weir_wait, true);
            END IF;
            EXIT WHEN weir_old = weir_new AND weir_earlier_old IS NULL AND cardinality(weir_new) < %7$s;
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
        weir_handling := CASE WHEN %9$s THEN 'moving'
                              WHEN current_setting('session_replication_role') = 'replica'
                                OR current_setting('check_function_bodies') = 'off' THEN 'loaded'
                              ELSE 'usual' END;
        IF weir_kept IS NULL THEN
            weir_read := weir.record_statement(%1$L, weir_old, weir_new, clock_timestamp(), weir_handling,
                                               weir_earlier_old, weir_earlier_new);
        ELSE
            EXECUTE (SELECT 'SELECT ' || string_agg(CASE TG_OP WHEN lacking THEN 'NULL::jsonb[]' ELSE
                            format('ARRAY(SELECT to_jsonb(r.*) FROM (SELECT %%s FROM %%s t OFFSET $3 LIMIT %7$s) r)',
                                   weir_kept, CASE TG_LEVEL WHEN 'ROW' THEN one ELSE many END) END, ', ')
                       FROM (VALUES ('INSERT', '(SELECT ($1).*)', 'old_rows'),
                                    ('DELETE', '(SELECT ($2).*)', 'new_rows')) s (lacking, one, many))
               INTO weir_was, weir_data USING OLD, NEW, weir_done;
            PERFORM weir.record_rows(m, coalesce(pg_partition_root(TG_RELID), TG_RELID), weir_was, weir_data,
                                     clock_timestamp(), weir_handling)
               FROM weir.followed_meters m WHERE source = %1$L;
            weir_read := cardinality(coalesce(weir_data, weir_was));
        END IF;
        EXIT WHEN weir_read < %7$s OR TG_LEVEL = 'ROW';
        weir_done := weir_done + %7$s;
    END LOOP;
    RETURN NULL;
END
$body$, name, CASE WHEN looks THEN $$:= current_setting('lock_timeout')$$ END,
        weir.readings_sql(meters, '(SELECT OLD.*)'), weir.readings_sql(meters, '(SELECT NEW.*)'),
        weir.readings_sql(meters, format(rows, 'old')), weir.readings_sql(meters, format(rows, 'new')), portion,
        concat(same, weir.shortcut_sql(meters)),
        $$lower(current_setting('weir.moving', true)) IN ('on', 'true', '1')$$, earlier, meters[1].mapping ->> 'kind');
BEGIN
    EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
                    SET search_path = pg_catalog, pg_temp SET row_security = off SET jit = off
                    SET plan_cache_mode = force_generic_plan SET standard_conforming_strings = on SET TimeZone = %L
                    AS %L; REVOKE ALL ON FUNCTION %1$s FROM PUBLIC', called, meters[1].mapping ->> 'zone', body);
    UPDATE weir.followed_meters SET digest = md5(body) WHERE source = name;
END
$function$;
