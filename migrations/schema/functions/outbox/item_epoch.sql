-- Returns a text that changes before any item becomes open, unless the item is new and has a fresh id from the
-- sequence. While the text stays the same, a relay needn't search again among ids where it found all items settled: see
-- machine/bookmark.go.
--
-- Code that opens an item in any other way must call nextval('weir.reopenings') before it commits. Other sessions see
-- that at once, since sequences aren't transactional.
CREATE OR REPLACE FUNCTION weir.item_epoch()
 RETURNS text
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN concat_ws(' ',
        (SELECT concat_ws(' ', tableoid, last_value, is_called) FROM weir.reopenings),
        pg_relation_filepath('weir.deliveries'),                     -- another database, a restored dump, TRUNCATE
        extract(epoch FROM pg_postmaster_start_time()),              -- another server, a restored backup
        extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time())); -- a crash, which may undo asynchronous commits
END
$function$;
