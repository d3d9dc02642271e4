-- Returns the highest id that an item has drawn, and the transactions that may still open an item up to that id without
-- changing the epoch. A transaction locks a sequence before it draws from it, and until its commit is visible. So the
-- locks are read last. Long transactions that enqueue nothing have no such lock.
--
-- highest is 0 if ids aren't drawn here, or not in their order.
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
