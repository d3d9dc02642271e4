-- Says how many rows of an outbox table are pending, up to 100,000, and how many pages it takes to find the first one.
-- problem is the error that stops all moves, if any. All are NULL while the application's migration has locked the table.
--
-- If measure is NULL, it doesn't count where that would read many dead rows, and a move has just emptied the table.
CREATE OR REPLACE FUNCTION weir.outbox_table_state(subscription text, measure boolean, OUT pending bigint, OUT oldest timestamp with time zone, OUT pages bigint, OUT problem text)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
AS $function$
DECLARE
    entry weir.outbox_tables := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
    plan  json;
    dead  bigint := 0;
BEGIN
    IF entry.name IS NULL THEN
        RETURN;
    END IF;
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    IF measure IS NULL AND entry.emptied_at > now() - interval '15 s' THEN
        dead := (SELECT coalesce(sum(pg_stat_get_dead_tuples(t)), 0) FROM unnest(weir.with_descendants(to_regclass(entry.relation))) t);
    END IF;
    -- The count comes first. Like any look, it lets the index forget the rows that no transaction can see any more.
    IF dead < 5000 THEN
        SELECT c.pending, c.oldest INTO pending, oldest FROM weir.count_pending(entry, 100000) c;
    END IF;
    PERFORM weir.plan_move(entry);
    IF measure THEN
        EXECUTE format(E'EXPLAIN (ANALYZE, BUFFERS, TIMING OFF, FORMAT JSON) SELECT FROM %s WHERE (%s\n) ORDER BY %s\n LIMIT 1',
                       entry.relation, entry.settings ->> 'pending', entry.settings ->> 'order_by') INTO plan;
        pages := (plan #>> '{0,Plan,Shared Hit Blocks}')::bigint + (plan #>> '{0,Plan,Shared Read Blocks}')::bigint;
    END IF;
EXCEPTION
    WHEN lock_not_available THEN
        NULL;
    WHEN OTHERS THEN
        problem := SQLERRM;
END
$function$;
