-- Checks the settings of an outbox table against the database, and returns the row that weir.outbox_tables would get.
-- An error names the setting, and says what to do. It changes nothing.
CREATE OR REPLACE FUNCTION weir.resolve_outbox_table(name text, settings jsonb)
 RETURNS weir.outbox_tables
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
#variable_conflict use_variable
DECLARE
    id      regclass := to_regclass(settings ->> 'table');
    deletes boolean := NOT settings ? 'set';
    setting text := '.table';
    query   text;
    entry   weir.outbox_tables;
BEGIN
    IF id IS NULL THEN
        RAISE EXCEPTION 'there is no table %: run your own migrations first, or correct the setting', settings ->> 'table';
    ELSIF NOT EXISTS (SELECT FROM pg_class WHERE oid = id AND relkind IN ('r', 'p') AND relnamespace <> 'weir'::regnamespace) THEN
        RAISE EXCEPTION '% is not a table of yours: name the table itself, and read other tables in subqueries', id;
    ELSIF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = id AND tgfoid = to_regproc('pg_catalog.citus_truncate_trigger')) THEN
        RAISE EXCEPTION 'Citus manages %, so its rows are on other servers: see docs/operate/several-servers.md#citus', id;
    ELSIF EXISTS (SELECT FROM weir.subscriptions s WHERE s.name = name) THEN
        RAISE EXCEPTION 'a subscription that was made with weir.subscribe() has this name: end that subscription first, as '
                        'docs/relay/tables.md shows';
    ELSIF row_security_active(id) THEN
        RAISE EXCEPTION 'row security may hide rows of % from %: give that role BYPASSRLS, or make it the table''s owner '
                        'and don''t force row security', id, current_user;
    ELSIF NOT (has_table_privilege(id, 'SELECT') AND has_table_privilege(id, 'UPDATE')
               AND (NOT deletes OR has_table_privilege(id, 'DELETE'))) THEN
        RAISE EXCEPTION 'the owner of weir''s schema moves the rows, and lacks privileges on the table: run GRANT SELECT, '
                        'UPDATE, DELETE ON % TO %', id, quote_ident(current_user);
    END IF;

    setting := '.after_move';
    IF deletes AND EXISTS (SELECT FROM pg_constraint WHERE conrelid = id AND confrelid = id AND confdeltype = 'c') THEN
        RAISE EXCEPTION 'deleting a row of % also deletes rows that refer to it, which may be pending: mark the rows instead', id;
    ELSIF deletes AND EXISTS (SELECT FROM pg_trigger t JOIN pg_proc p ON p.oid = t.tgfoid
                               WHERE t.tgrelid = id AND p.pronamespace = 'weir'::regnamespace) THEN
        RAISE EXCEPTION 'weir also follows % or reads it through a view, where deleting a row could refund it or lose it: '
                        'mark the rows instead, with after_move: set …', id;
    END IF;

    setting := '.time_zone';
    PERFORM set_config('TimeZone', settings ->> 'time_zone', true);

    setting := '.key';
    entry.name := name;
    entry.settings := settings - 'database';
    entry.relation := id::text;
    SELECT CASE count(*) WHEN 1 THEN min(quote_ident(k.name)) ELSE 'ROW(' || string_agg(quote_ident(k.name), ', ' ORDER BY k.number) || ')' END
      INTO entry.key
      FROM weir.primary_key_columns(id) k;
    entry.key := coalesce(settings ->> 'key', entry.key);
    IF entry.key IS NULL THEN
        RAISE EXCEPTION '% has no primary key: name a column that is different in each row', id;
    END IF;
    -- The field database says that there are several, and has this one's label if that is known. A table keeps its
    -- references, also under another entry's name, until key_version changes.
    SELECT t.origin, t.moved_keys
      INTO entry.origin, entry.moved_keys
      FROM weir.outbox_tables t
     WHERE t.relation = entry.relation AND t.settings -> 'key_version' IS NOT DISTINCT FROM settings -> 'key_version'
     ORDER BY t.name <> name, t.name
     LIMIT 1;
    IF NOT FOUND AND settings ? 'database' THEN
        entry.origin := coalesce(nullif(settings ->> 'database', ''), left(gen_random_uuid()::text, 13));
    END IF;
    entry.key_sequence := weir.key_sequence(entry);
    IF entry.moved_keys IS NULL OR entry.key_sequence IS NULL THEN
        entry.moved_keys := '{}';
    END IF;
    entry.time_column := (
        SELECT attname
          FROM pg_attribute
         WHERE attrelid = id AND attnum > 0 AND atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype)
         ORDER BY btrim(split_part(settings ->> 'order_by', ',', 1), ' "') = attname DESC,
                  attname ~* 'creat|insert|added|occur' DESC, attnotnull DESC, atthasdef DESC, attnum
         LIMIT 1);

    FOR setting, query IN
        SELECT '.pending', format(E'SELECT FROM %s WHERE (%s\n)', id, settings ->> 'pending')
         UNION ALL
        SELECT '.order_by', format(E'SELECT rank() OVER (ORDER BY %s\n) FROM %s', settings ->> 'order_by', id)
         UNION ALL
        SELECT '.' || field, format(E'SELECT (%s\n)::text FROM %s', settings ->> field, id)
          FROM unnest('{key,order_key}'::text[]) field
         WHERE settings ? field
         UNION ALL
        SELECT '.after_move', format(E'UPDATE %s SET %s\n WHERE false', id, settings ->> 'set')
         WHERE NOT deletes
         UNION ALL
        SELECT format('.items.%s.%s', item ->> 'name', field),
               format(E'SELECT (%s\n)::%s FROM %s', item ->> field,
                      CASE field WHEN 'payload' THEN 'jsonb' WHEN 'where' THEN 'boolean' ELSE 'text' END, id)
          FROM jsonb_array_elements(settings -> 'items') item,
               unnest('{where,tenant_key,subject_kind,subject_ref,destination_account,payload,traceparent}'::text[]) field
         WHERE item ? field
    LOOP
        EXECUTE 'EXPLAIN ' || query;
    END LOOP;
    setting := '';
    PERFORM weir.plan_move(entry);
    entry.timed := weir.is_timed(id, settings ->> 'pending');
    RETURN entry;
EXCEPTION WHEN syntax_error_or_access_rule_violation OR data_exception OR invalid_schema_name OR feature_not_supported OR raise_exception THEN
    RAISE EXCEPTION 'subscriptions.%: %', name || setting, SQLERRM || CASE WHEN SQLSTATE IN ('42P01', '42703', '42883', '42704') THEN
        ': the setting is SQL, in which texts need single quotes. Write other tables, functions and types with their '
        'schema' ELSE '' END;
END
$function$;
