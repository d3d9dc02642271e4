-- Adds the likely cause and its cure to the error with which a row of an outbox table is held.
CREATE OR REPLACE FUNCTION weir.move_error(entry weir.outbox_tables, error text, state text, marking boolean)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    twin text; -- another entry that can have made the same item of the same row
BEGIN
    IF marking AND state IN ('42P01', '42883', '42704') THEN
        RETURN error || ': give the table''s trigger functions their own path, with ALTER FUNCTION … SET search_path = public, pg_temp';
    ELSIF state IN ('WE001', 'WR003') AND entry.settings @? '$.items[*] ? (!exists(@.subject_ref))' THEN
        SELECT min(t.name)
          INTO twin
          FROM weir.outbox_tables t, jsonb_array_elements(t.settings -> 'items') theirs, jsonb_array_elements(entry.settings -> 'items') ours
         WHERE t.relation = entry.relation AND t.settings ->> 'set' <> coalesce(entry.settings ->> 'set', '')
           AND (theirs -> 'lane', theirs -> 'suffix') = (ours -> 'lane', ours -> 'suffix');
        IF twin IS NOT NULL THEN
            RETURN format('%s, and subscriptions.%s sends this table to the same lane. To send a row twice, give one item another '
                          'name, and set its lane. Otherwise let their settings pending exclude each other; if they do, a key was '
                          'used again, so raise key_version', error, twin);
        END IF;
        RETURN format('%s, so the row''s key was used before, as after a restart of its sequence. If the pending rows are new '
                      'events, set subscriptions.%s.key_version: %s and run weir migrate up. If this one was sent, %s it%s',
                      error, entry.name, coalesce((entry.settings ->> 'key_version')::bigint, 1) + 1,
                      CASE WHEN entry.settings ? 'set' THEN 'mark' ELSE 'delete' END,
                      -- Any other key may come from a sequence, even from one that only the application knows.
                      CASE WHEN state = 'WR003' AND ARRAY(SELECT type FROM weir.primary_key_columns(to_regclass(entry.relation))) = '{uuid}'
                           THEN format('; with key: %s, weir lets all such repeats go', entry.key) END);
    END IF;
    RETURN error;
END
$function$;
