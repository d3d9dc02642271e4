-- Changes before an item becomes open in any other way than with a newly drawn id. While it stays the same, a relay
-- needn't look again where it has found all items settled: see machine/bookmark.go.
--
-- Whoever opens such an item first draws from the sequence weir.reopenings, which others see before the commit.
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
