-- Looks for a draft (see weir.draft_sql) in about so many pages of an outbox table. Its partitions are read side by side,
-- each from the same page on. finished says that no page is left.
CREATE OR REPLACE FUNCTION weir.find_draft(subscription text, INOUT next_page bigint, pages integer, OUT has_draft boolean, OUT finished boolean)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
AS $function$
DECLARE
    entry constant weir.outbox_tables := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
    draft constant text := weir.draft_sql(entry);
    first constant bigint := next_page;
BEGIN
    has_draft := false;
    finished := true;
    IF entry.name IS NULL OR draft IS NULL THEN
        RETURN;
    END IF;
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    SELECT first + step, first + step >= largest
      INTO next_page, finished
      FROM (SELECT greatest(pages / greatest(count(*), 1), 1) AS step, coalesce(max(size), 0) AS largest
              FROM (SELECT pg_relation_size(t) / current_setting('block_size')::int AS size
                      FROM unnest(weir.with_descendants(entry.relation::regclass)) t) tables
             WHERE size > first) unread;
    EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE ctid >= $1 AND ctid < $2 AND %s)', entry.relation, draft)
       INTO has_draft USING format('(%s,0)', first)::tid, format('(%s,0)', next_page)::tid;
END
$function$;
