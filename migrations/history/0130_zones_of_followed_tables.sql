-- +goose Up

-- +goose StatementBegin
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

-- Returns the mappings of an entry of usage.tables, each with a zone. An entry without time_zone keeps the zone that is
-- stored for it. It is refused if it begins to read times that have no zone: they could be hours off.
CREATE OR REPLACE FUNCTION weir.with_zone(name text, mappings jsonb)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    shared   jsonb := jsonb_path_query_first(mappings, '$.*');
    stored   jsonb := (SELECT mapping FROM weir.followed_meters WHERE source = name LIMIT 1);
    answered boolean := false; -- the stored zone is in use for such times
    zoneless text;
BEGIN
    IF shared IS NULL OR shared ? 'zone' THEN
        RETURN mappings;
    END IF;
    IF EXISTS (SELECT FROM unnest('{table,at,until,period_start,period_end}'::text[]) setting
                WHERE shared -> setting IS DISTINCT FROM stored -> setting) THEN
        zoneless := weir.zoneless_time(shared);
    END IF;
    IF zoneless IS NOT NULL AND stored IS NOT NULL THEN
        BEGIN
            answered := weir.zoneless_time(stored) IS NOT NULL;
        EXCEPTION WHEN undefined_column OR undefined_table OR invalid_schema_name THEN -- the settings follow a rename
            answered := true;
        END;
    END IF;
    IF zoneless IS NOT NULL AND NOT answered THEN
        RAISE EXCEPTION '% reads a date or a timestamp without a zone, so usage could be billed hours early or late. Give '
                        'this table the zone in which your application writes it, as in "time_zone: America/Los_Angeles". '
                        'For the usual timestamps of Rails, Django and Prisma, write "time_zone: UTC"',
                        CASE WHEN starts_with(zoneless, 'period') THEN 'its day or period' ELSE format('"%s"', zoneless) END;
    END IF;
    RETURN (SELECT jsonb_object_agg(key, value || jsonb_build_object('zone', coalesce(stored ->> 'zone', 'UTC')))
              FROM jsonb_each(mappings));
END
$function$;
REVOKE ALL ON ROUTINE weir.with_zone(text,jsonb) FROM PUBLIC;

-- Returns the first of a mapping's times that depends on the session's zone, or NULL. That is one in which Postgres
-- turns a date, or a timestamp without a zone, into a timestamptz.
CREATE OR REPLACE FUNCTION weir.zoneless_time(mapping jsonb)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    casts    oid[] := '{timestamptz(date), timestamptz(timestamp), "timestamptz(date, time)"}'::regprocedure[];
    setting  text;
    zoneless boolean;
BEGIN
    FOREACH setting IN ARRAY '{at,until,period_start,period_end}'::text[] LOOP
        CONTINUE WHEN NOT mapping ? setting;
        EXECUTE format(E'CREATE VIEW weir.parsed_query AS SELECT (%s\n)::timestamptz AS at FROM %s %I', mapping ->> setting,
                       (mapping ->> 'table')::regclass, (parse_ident(mapping ->> 'table'))[2]);
        SELECT bool_or(id[1]::oid = ANY (casts)) INTO zoneless
          FROM pg_rewrite, regexp_matches(ev_action::text, ':funcid (\d+)', 'g') id
         WHERE ev_class = to_regclass('weir.parsed_query');
        DROP VIEW weir.parsed_query;
        IF zoneless THEN
            RETURN setting;
        END IF;
    END LOOP;
    RETURN NULL;
END
$function$;
REVOKE ALL ON ROUTINE weir.zoneless_time(jsonb) FROM PUBLIC;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
DROP ROUTINE IF EXISTS weir.zoneless_time(jsonb);

DROP ROUTINE IF EXISTS weir.with_zone(text,jsonb);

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
-- +goose StatementEnd
