-- Says whether background work may take an exclusive lock on a partition of weir.usage. A standby replays such a lock, and
-- cancels whoever reads the table there, such as pg_dump. NULL: the standbys haven't answered yet, so ask again soon.
--
-- A standby's feedback has the oldest transaction id that its readers need, but no time. So this draws an id as a mark.
-- Feedback that passes the mark within 30 seconds shows that no reader is older than that. Postgres sends feedback every
-- 10 seconds, and only with hot_standby_feedback. After 12 hours of waiting, locks are allowed for 15 minutes.
CREATE OR REPLACE FUNCTION weir.standbys_allow_locks()
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    next    xid8 := pg_snapshot_xmax(pg_current_snapshot());
    oldest  bigint; -- the id in the oldest feedback
    waiting weir.standby_wait;
    passed  boolean;
BEGIN
    SELECT next::text::bigint + age(next::xid) - max(age(needs)) INTO oldest
      FROM (SELECT s.xmin FROM pg_replication_slots s WHERE s.slot_type = 'physical'
             UNION ALL -- standbys without a slot; a logical stream has a database
            SELECT a.backend_xmin FROM pg_stat_replication r JOIN pg_stat_activity a USING (pid) WHERE a.datid IS NULL) feedback (needs);
    IF oldest IS NULL THEN
        DELETE FROM weir.standby_wait WHERE one IN (SELECT one FROM weir.standby_wait FOR UPDATE SKIP LOCKED);
        RETURN true;
    END IF;
    SELECT * INTO waiting FROM weir.standby_wait;
    passed := waiting.mark IS NULL OR oldest > waiting.mark::text::bigint;
    IF passed AND clock_timestamp() < waiting.until THEN
        UPDATE weir.standby_wait SET since = NULL WHERE since IS NOT NULL;
        RETURN true;
    ELSIF waiting.since < clock_timestamp() - interval '12 hours' AND NOT passed THEN
        RAISE WARNING 'weir has waited 12 hours for readers on a standby, and now locks partitions of weir.usage anyway, '
                      'which may cancel their queries';
        UPDATE weir.standby_wait SET mark = NULL, until = clock_timestamp() + interval '15 minutes', since = NULL;
        RETURN true;
    ELSIF passed OR waiting.mark > next THEN -- the second: the mark is another server's
        INSERT INTO weir.standby_wait AS w (mark, until, since)
        VALUES (pg_current_xact_id(), clock_timestamp() + interval '30 seconds', clock_timestamp())
            ON CONFLICT (one) DO UPDATE SET mark = excluded.mark, until = excluded.until, since = coalesce(w.since, excluded.since);
        RETURN NULL;
    END IF;
    RETURN CASE WHEN clock_timestamp() >= waiting.until THEN false END;
EXCEPTION WHEN lock_not_available THEN -- another relay is at it
    RETURN NULL;
END
$function$;
