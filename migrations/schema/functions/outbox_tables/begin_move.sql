-- Begins a move, whatever its way: takes the lock, finds the entry, and makes sure that this database is no copy.
-- refusal is unknown, busy or copy if no row may be moved. since is when the table was last known to be empty. holding
-- says that rows are held. alone says that no other transaction was writing, so every commit in the WAL is visible.
CREATE OR REPLACE FUNCTION weir.begin_move(subscription text, history text, emptied_ago interval, INOUT place tid, OUT refusal text, OUT entry weir.outbox_tables, OUT since timestamp with time zone, OUT holding boolean, OUT alone boolean)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
DECLARE
    my_turn constant boolean := pg_try_advisory_xact_lock(weir.move_lock(subscription));
    stored  record;
    here    text;
    ignored text; -- an assignment costs less than PERFORM
BEGIN
    alone := age(pg_snapshot_xmin(pg_current_snapshot())::xid) <= 0;
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'a move needs the isolation level READ COMMITTED';
    END IF;
    -- Beside an old snapshot, the index leads to all versions of the row.
    SELECT * INTO entry FROM weir.outbox_tables t WHERE t.ctid = place;
    IF entry.name IS DISTINCT FROM subscription THEN
        SELECT t AS entry, t.ctid AS place INTO stored FROM weir.outbox_tables t WHERE t.name = subscription;
        entry := stored.entry;
        place := stored.place;
    END IF;
    IF entry.name IS NULL OR NOT my_turn THEN
        refusal := CASE WHEN entry.name IS NULL THEN 'unknown' ELSE 'busy' END;
        RETURN;
    END IF;

    here := (pg_control_system()).system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/'
            || split_part(pg_relation_filepath('pg_catalog.pg_class'), '/', -2); -- as in machine/sql/history.sql
    IF history IS NULL THEN
        history := (SELECT CASE WHEN h.copied THEN '' ELSE h.history END FROM weir.home h WHERE h.seen_at IS NOT NULL);
    END IF;
    IF history <> here THEN
        refusal := 'copy';
        RETURN;
    END IF;

    IF entry.key_sequence IS NOT NULL AND to_regclass(entry.key_sequence) IS NULL THEN -- weir.record_move stores its new name
        entry.key_sequence := coalesce(weir.key_sequence(entry), entry.key_sequence);
    END IF;

    ignored := set_config('TimeZone', entry.settings ->> 'time_zone', true);
    SET CONSTRAINTS ALL IMMEDIATE; -- at the commit, a row's error would stop all others
    since := greatest(entry.emptied_at, now() - emptied_ago);
    PERFORM FROM weir.held_rows h WHERE h.subscription = subscription LIMIT 1;
    holding := FOUND;
END
$function$;
