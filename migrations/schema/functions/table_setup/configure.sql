-- Makes the database agree with usage.tables and usage.customers_query, and returns the settings that it has applied.
-- An absent one changes nothing. Call weir.catch_up next, best in a new transaction: this one blocks the tables' writers.
CREATE OR REPLACE FUNCTION weir.configure(settings jsonb, confirmed boolean)
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET client_min_messages TO 'warning'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    given   text := settings ->> 'customers';
    setting text := 'usage';
    entry   record;
    reduced text[];
    columns text;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'apply these settings at the isolation level READ COMMITTED';
    END IF;
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    FOR entry IN SELECT * FROM jsonb_each(settings -> 'tables') LOOP
        setting := 'usage.tables.' || entry.key;
        settings := jsonb_set(settings, ARRAY['tables', entry.key], weir.with_zone(entry.key, entry.value));
    END LOOP;
    setting := 'usage';
    PERFORM weir.measure_changes(2000); -- by the settings that they were made under
    FOR entry IN SELECT * FROM weir.to_confirm(settings) LOOP
        IF confirmed IS NOT TRUE THEN
            RAISE EXCEPTION 'pass confirmed => true to do this: %',
                            (SELECT string_agg(change, ' ') FROM weir.to_confirm(settings));
        END IF;
        DELETE FROM weir.followed_meters WHERE (source, meter) = (entry.source, entry.meter);
        IF FOUND THEN
            EXECUTE concat((SELECT 'LOCK ' || min(tgrelid)::regclass || ' IN SHARE ROW EXCLUSIVE MODE'
                              FROM pg_trigger WHERE tgfoid = to_regproc('weir.table_' || entry.source)));
            PERFORM weir.end_spans(entry.source, entry.meter, NULL);
            DELETE FROM weir.waiting_usage WHERE (source, meter, reason) = (entry.source, entry.meter, 'unreadable');
            reduced := reduced || entry.source;
        END IF;
    END LOOP;
    FOR entry IN SELECT oid::regprocedure AS id, key FROM pg_proc, substring(proname FROM '^table_(.*)') key
                  WHERE pronamespace = 'weir'::regnamespace AND NOT settings -> 'tables' ? key LOOP
        EXECUTE format('DROP FUNCTION %s CASCADE', entry.id);
        RETURN NEXT 'the removal of usage.tables.' || entry.key;
    END LOOP;
    FOR entry IN SELECT * FROM jsonb_each(settings -> 'tables') LOOP
        setting := 'usage.tables.' || entry.key;
        IF weir.follow_table(entry.key, entry.value) THEN
            RETURN NEXT setting;
        ELSIF entry.key = ANY (reduced) THEN
            PERFORM weir.create_triggers(entry.key, min(relation)) FROM weir.followed_meters WHERE source = entry.key;
            RETURN NEXT setting;
        END IF;
    END LOOP;

    IF given IS NULL THEN
        RETURN;
    ELSIF given !~ 'weir_customers' THEN
        DROP VIEW IF EXISTS public.weir_customers;
    END IF;
    setting := 'usage.customers_query';
    EXECUTE format(E'SELECT q.* FROM (SELECT) one LEFT JOIN (%s\n) q ON false', given) INTO entry;
    SELECT string_agg(CASE WHEN i < 3 OR to_jsonb(entry) ? name THEN name ELSE 'NULL' END || '::' || type, ', ')
      INTO columns
      FROM unnest('{tenant_key,customer,paying,meters,exporter,name}'::text[],
                  '{text,text,boolean,text[],text,text}'::text[]) WITH ORDINALITY c (name, type, i);
    columns := format(E'SELECT %s FROM (%s\n) q', columns, given);
    EXECUTE columns || ' LIMIT 0';
    BEGIN
        columns := coalesce(weir.resolve_citext(format(
            'SELECT * FROM (%s) q (tenant_key, customer, paying, meters, exporter, name)', columns)), columns);
    EXCEPTION WHEN SQLSTATE 'WR001' THEN
        RAISE EXCEPTION '%', SQLERRM;
    END;
    IF columns IS DISTINCT FROM (SELECT completed FROM weir.customers_query) THEN
        DELETE FROM weir.customers_query;
        INSERT INTO weir.customers_query VALUES (given, columns);
        RETURN NEXT setting;
    END IF;
EXCEPTION WHEN syntax_error_or_access_rule_violation OR data_exception OR invalid_schema_name OR raise_exception THEN
    RAISE EXCEPTION '%: %', setting, SQLERRM || CASE WHEN SQLSTATE IN ('42P01', '42703', '42883', '42704') THEN
        ': run your own migrations first, or correct the setting; tables, functions and types need their schema'
        ELSE '' END;
END
$function$;
