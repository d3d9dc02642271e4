-- Makes one of an entry's items of up to 100 pending rows, and says in a sentence what is wrong with the payloads. It returns
-- NULL if nothing is. item is an element of the setting items.
CREATE OR REPLACE FUNCTION weir.check_payloads(entry weir.outbox_tables, item jsonb)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    setting constant text := format('subscriptions.%s.items.%s', entry.name, item ->> 'name');
    sample  record;
BEGIN
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    entry.settings := entry.settings || jsonb_build_object('items', jsonb_build_array(item));
    EXECUTE format($sql$
        SELECT count(*) AS checked, count(problem) AS faulty, min(problem) AS problem
          FROM (SELECT (SELECT CASE WHEN jsonb_typeof(payload) IS DISTINCT FROM 'object' THEN 'payload_invalid: it is no JSON object'
                                    WHEN %L THEN weir.payload_problem(subject_kind, payload) END
                          FROM (%s) weir_item) AS problem
                  FROM %s
                 WHERE (%s
                       ) AND (%s
                       )
                 LIMIT 100) sample$sql$,
        item ? 'for_provider', weir.items_sql(entry, 'now()'), entry.relation, entry.settings ->> 'pending', item ->> 'where')
       INTO sample;
    IF sample.faulty = 0 THEN
        RETURN NULL;
    END IF;
    RETURN format('%s of %s checked rows WOULD NOT BE SENT as %s (%s). Correct its payload, or those rows, before you confirm.',
                  sample.faulty, sample.checked, setting, sample.problem);
EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
    RETURN format('%s fails for some rows, which will stay pending and unsent: %s.', setting, SQLERRM);
END
$function$;
