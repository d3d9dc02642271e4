-- Returns the highest id that weir.outbox_id_seq has issued, and the transactions (writers) that may still commit an
-- open item with an id up to that one, without a further change of weir.item_epoch(). machine/bookmark.go uses it.
--
-- A transaction locks a sequence when it first calls nextval, and keeps the lock until its commit is visible. So the
-- writers are those that hold such a lock, and the locks must be read after the sequence. A long transaction that
-- enqueues nothing has no such lock, and so holds nothing up.
--
-- highest is 0 if the ids come from another server, or if sessions cache them and so use them out of order.
CREATE OR REPLACE FUNCTION weir.drawn_ids(OUT epoch text, OUT highest bigint, OUT writers text[])
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
BEGIN
    epoch := weir.item_epoch();
    highest := (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq);
    IF pg_is_in_recovery()
       OR EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = 'weir.deliveries'::regclass)
       OR EXISTS (SELECT FROM pg_sequence WHERE seqrelid = 'weir.outbox_id_seq'::regclass AND seqcache > 1) THEN
        highest := 0;
    END IF;
    writers := ARRAY(
        SELECT CASE WHEN pid IS NULL THEN 'prepared' ELSE virtualtransaction END
          FROM pg_locks
         WHERE relation IN ('weir.outbox_id_seq'::regclass, 'weir.reopenings'::regclass)
           AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
           AND mode = 'RowExclusiveLock');
END
$function$;
