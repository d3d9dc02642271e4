-- Makes the database agree with those entries of the setting subscriptions that name a table, and returns the settings
-- that it has applied. It takes no lock that the application's writes wait for.
CREATE OR REPLACE FUNCTION weir.configure_outbox_tables(settings jsonb, confirmed boolean)
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
#variable_conflict use_variable
DECLARE
    former  text[];
    changes text;
    applied text[];
    given   record;
    entry   weir.outbox_tables;
BEGIN
    LOCK weir.outbox_tables IN SHARE UPDATE EXCLUSIVE MODE; -- keeps out another such call, but no move
    IF confirmed IS NOT TRUE THEN
        changes := (SELECT string_agg(change, ' ') FROM weir.outbox_tables_to_confirm(settings));
        IF changes IS NOT NULL THEN
            RAISE EXCEPTION 'pass confirmed => true to do this: %', changes;
        END IF;
    END IF;
    former := ARRAY(SELECT t.relation FROM weir.outbox_tables t);

    FOR given IN SELECT * FROM jsonb_each(settings) LOOP
        entry := weir.resolve_outbox_table(given.key, given.value);
        CONTINUE WHEN EXISTS (SELECT FROM weir.outbox_tables t
                               WHERE (t.name, t.settings, t.relation, t.key, t.time_column, t.timed, t.key_sequence) IS NOT DISTINCT FROM
                                     (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed,
                                      entry.key_sequence));
        IF entry.key_sequence IS NOT NULL AND entry.moved_keys = '{}' THEN -- an earlier entry may have moved rows
            entry.moved_keys := weir.moved_keys(entry, ARRAY(SELECT id FROM weir.outbox ORDER BY id DESC LIMIT 100000)
                || ARRAY(SELECT generate_series(greatest(last - 99999, 1), last) FROM weir.last_packed_id() last));
        END IF;
        PERFORM pg_advisory_xact_lock(weir.move_lock(entry.name));
        INSERT INTO weir.outbox_tables (name, settings, relation, key, time_column, timed, origin, key_sequence, moved_keys, earlier_prefixes)
        VALUES (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed, entry.origin,
                entry.key_sequence, entry.moved_keys, weir.earlier_prefixes(entry))
            ON CONFLICT ON CONSTRAINT outbox_tables_pkey DO UPDATE
           SET settings = excluded.settings, relation = excluded.relation, key = excluded.key,
               time_column = excluded.time_column, timed = excluded.timed, origin = excluded.origin,
               key_sequence = excluded.key_sequence, moved_keys = excluded.moved_keys,
               earlier_prefixes = excluded.earlier_prefixes, configured_at = excluded.configured_at;
        -- The next move tries held rows with the new settings. Those of a restart may be its only remaining sign.
        DELETE FROM weir.held_rows h WHERE h.subscription = entry.name AND (entry.moved_keys = '{}' OR h.error <> weir.restart_error(entry));
        applied := applied || entry.name;
    END LOOP;

    PERFORM pg_advisory_xact_lock(weir.move_lock(t.name)) FROM weir.outbox_tables t WHERE NOT settings ? t.name;
    RETURN QUERY
    WITH removed AS (DELETE FROM weir.outbox_tables t WHERE NOT settings ? t.name RETURNING t.name)
    SELECT ('the removal of subscriptions.' || name) COLLATE "default" FROM removed ORDER BY 1;

    applied := applied || ARRAY(SELECT weir.publish_outbox_tables(former));
    PERFORM weir.create_move_functions();
    RETURN QUERY SELECT DISTINCT 'subscriptions.' || name FROM unnest(applied) name ORDER BY 1;
END
$function$;
