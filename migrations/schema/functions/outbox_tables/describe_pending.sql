-- Says in sentences where the pending rows of an outbox table would go. entries has the settings of all outbox tables.
CREATE OR REPLACE FUNCTION weir.describe_pending(entry weir.outbox_tables, entries jsonb)
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    counting constant text := format(E'SELECT count(*) FROM %s WHERE (%s\n) AND ', entry.relation, entry.settings ->> 'pending');
    part     record;
    rows     bigint;
    matched  text := 'false';
BEGIN
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    FOR part IN SELECT * FROM jsonb_to_recordset(entry.settings -> 'items') item (name text, lane text, "where" text) LOOP
        EXECUTE counting || format(E'(%s\n)', part."where") INTO rows;
        RETURN NEXT concat('The lane ', part.lane, ' gets ', rows, ' of them', ', as the item ' || nullif(part.name, part.lane), '.');
        matched := format(E'%s OR (%s\n)', matched, part."where");
    END LOOP;
    IF entry.settings @? '$.items[*] ? (@.where != "true")' THEN
        EXECUTE counting || format('(%s) IS NOT TRUE', matched) INTO rows;
        RETURN NEXT format('%s of them %s to no lane. A row that matches the "where" of no item is %s.', rows,
                           CASE rows WHEN 1 THEN 'goes' ELSE 'go' END,
                           CASE WHEN entry.settings ->> 'unmatched' IS DISTINCT FROM 'skip' THEN 'left pending and unsent'
                                WHEN entry.settings ? 'set' THEN 'MARKED AND NEVER SENT' ELSE 'DELETED AND NEVER SENT' END);
    END IF;
    FOR part IN SELECT * FROM jsonb_each(entries - entry.name) WHERE to_regclass(value ->> 'table') = to_regclass(entry.relation) LOOP
        CONTINUE WHEN entry.settings ? 'set' AND NOT EXISTS ( -- the mark leaves the other's condition alone
            SELECT FROM pg_attribute
             WHERE attrelid = to_regclass(entry.relation)
               AND weir.mentions(entry.settings ->> 'set', attname) AND weir.mentions(part.value ->> 'pending', attname));
        EXECUTE counting || format(E'((%s\n) OR (%s\n) AND (%s\n))', part.value ->> 'pending',
                                   weir.later_sql(part.value ->> 'pending'), weir.later_sql(entry.settings ->> 'pending')) INTO rows;
        IF rows = 0 THEN
            RETURN NEXT format('subscriptions.%s reads this table too, and never gets a row that this entry has moved.', part.key);
            CONTINUE;
        END IF;
        RETURN NEXT format('subscriptions.%s takes %s of them too. If moving a row for one entry would hide it from the '
                           'other, weir leaves that row pending and unsent. To send a row to several lanes, keep one entry, '
                           'as in items: {events: {}, hooks: {}}.', part.key, rows);
    END LOOP;
EXCEPTION
    WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
        RETURN NEXT format('A condition fails for some rows, so weir can''t finish this count, and those rows will stay '
                           'pending and unsent: %s.', SQLERRM);
    WHEN syntax_error_or_access_rule_violation THEN
        NULL; -- another entry's fault, which its own check reports
END
$function$;
