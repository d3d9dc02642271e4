-- Adds the likely cause and its cure to the error with which a row of an outbox table is held. weir.hold_row keeps 500
-- characters, so a long error is shortened to leave room for the cure.
CREATE OR REPLACE FUNCTION weir.move_error(entry weir.outbox_tables, error text, state text, marking boolean)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    overlapping constant text := weir.overlapping_entry(entry);
    cure constant text := CASE WHEN entry.settings ? 'set' THEN 'mark' ELSE 'delete' END;
    more text;
    advice text;
BEGIN
    IF marking AND state IN ('42P01', '42883', '42704') THEN
        RETURN error || ': give the table''s trigger functions their own search_path, with '
                        'ALTER FUNCTION … SET search_path = public, pg_temp';
    ELSIF state IN ('WE001', 'WR003') AND entry.settings @? '$.items[*] ? (!exists(@.subject_ref))' THEN
        IF overlapping IS NOT NULL THEN
            advice := format(', and subscriptions.%s sends this table to the same lane. To send a row twice, give one item '
                             'another name, and set its lane. Otherwise change the setting pending so that no row matches both '
                             'entries, and %s this row',
                             overlapping, cure);
        ELSIF weir.keys_may_recur(entry) AND weir.creation_column(entry) IS NULL THEN
            more := '. To let weir recognise a repeat, set key to the event''s own id, or add a column created_at';
        ELSIF weir.keys_may_recur(entry) THEN
            more := format('. After a restart of the sequence, first %s all rows that were sent, then set '
                           'subscriptions.%s.key_version: %s and run weir migrate up',
                           cure, entry.name, coalesce((entry.settings ->> 'key_version')::bigint, 1) + 1);
        END IF;
        advice := coalesce(advice, format(
            ', so a row with this key was sent before. If this is that row, %s it. If it is a new event, it needs a new key: '
            'see docs/relay/own-outbox.md#each-row-needs-a-new-key%s', cure, more));
        IF length(error || advice) > 500 THEN
            error := left(error, 497 - length(advice)) || '...';
        END IF;
        RETURN error || advice;
    END IF;
    RETURN error;
END
$function$;
