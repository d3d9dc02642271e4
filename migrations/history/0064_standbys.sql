-- +goose Up

-- What weir.standbys_allow_locks() has asked the standbys. It has no row unless a standby sends feedback.
CREATE TABLE weir.standby_wait (
    one   boolean PRIMARY KEY DEFAULT true CHECK (one),
    mark  xid8,                 -- the id that their feedback has to pass; NULL: the wait has reached its limit
    until timestamptz NOT NULL, -- how long that allows locks
    since timestamptz           -- when the wait began; NULL: nothing waits
);

-- +goose StatementBegin
-- Says whether background work may take an exclusive lock on a partition of weir.usage. A standby replays such a lock, and
-- cancels whoever reads the table there, such as pg_dump. NULL: the standbys haven't answered yet, so ask again soon.
--
-- A standby's feedback has the oldest transaction id that its readers need, but no time. So this draws an id as a mark.
-- Feedback that passes the mark within 30 seconds shows that no reader is older than that. Postgres sends feedback every
-- 10 seconds, and only with hot_standby_feedback. After 12 hours of waiting, locks are allowed for 15 minutes.
CREATE FUNCTION weir.standbys_allow_locks() RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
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
        RAISE WARNING 'weir has waited 12 hours for readers on a standby, and locks partitions of weir.usage all the same';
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
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Removes the rows that are older than keep, a partition at a time. It returns how many partitions it has emptied, or NULL
-- if it has more to read or waits for a standby's answer: call it again then.
-- No partition goes before its rows are proved to be counted. Where they aren't, weir.usage_partitions.drift says so, and
-- the others go all the same.
--
-- THE ORDER: what reads comes before what locks. DROP keeps all producers waiting until the commit, so it comes last.
CREATE OR REPLACE FUNCTION weir.trim_usage(keep interval)
 RETURNS integer
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '50ms'
AS $function$
DECLARE
    -- Every transaction below it has ended, and is counted. NULL in a copy, where the same ids are given out again.
    counted xid8 := (SELECT least(pg_snapshot_xmin(snapshot), pg_snapshot_xmin(pg_current_snapshot()))
                       FROM weir.cursors
                      WHERE source = 'usage' AND NOT copied AND pg_snapshot_xmax(snapshot) <= pg_snapshot_xmax(pg_current_snapshot()));
    closed  text[] := ARRAY(SELECT weir.partitions_below(counted));
    unread  text[];
    more    boolean;
    part    weir.usage_partitions;
    emptied integer := 0;
    allowed boolean := false; -- to lock partitions
BEGIN
    IF EXISTS (SELECT FROM weir.usage_partitions WHERE name = ANY (closed) AND (newest >= clock_timestamp() - keep) IS NOT TRUE)
       OR (SELECT inserted_at < clock_timestamp() - keep FROM weir.usage_default ORDER BY xact DESC LIMIT 1) THEN
        allowed := weir.standbys_allow_locks();
        IF allowed IS NULL THEN
            RETURN NULL;
        END IF;
    END IF;
    -- Not in the middle of a proof: else partitions that a reader keeps from going would be read in turns, without end.
    IF allowed AND NOT EXISTS (SELECT FROM weir.usage_partitions WHERE proof IS NOT NULL AND name = ANY (closed)) THEN
        UPDATE weir.usage_partitions
           SET newest = NULL, meters = NULL
         WHERE name = ANY (ARRAY(SELECT name FROM weir.usage_partitions
                                  WHERE newest < clock_timestamp() - keep AND emptied_at IS NULL AND name = ANY (closed)
                                    FOR UPDATE SKIP LOCKED));
    END IF;
    unread := ARRAY(SELECT name FROM weir.usage_partitions WHERE newest IS NULL);
    more := weir.prove_usage(counted, 16384);
    IF NOT more THEN
        UPDATE weir.usage_partitions -- trim_default doesn't compare an empty table
           SET drift = NULL, drift_at = NULL
         WHERE name = 'usage_default' AND drift IS NOT NULL AND rows = 0 AND NOT EXISTS (SELECT FROM weir.usage_default);
        IF allowed THEN
            emptied := weir.trim_default(counted, keep)::int;
        END IF;
    END IF;
    FOR part IN SELECT * FROM weir.usage_partitions
                 WHERE allowed AND newest < clock_timestamp() - keep AND name = ANY (closed) AND (name = ANY (unread) OR emptied_at IS NOT NULL)
                 ORDER BY emptied_at NULLS FIRST, made_at
                 LIMIT 100
                   FOR UPDATE SKIP LOCKED LOOP
        BEGIN
            IF part.emptied_at IS NULL THEN
                EXECUTE format('TRUNCATE weir.%I', part.name);
                UPDATE weir.usage_partitions SET emptied_at = clock_timestamp() WHERE name = part.name;
                emptied := emptied + 1;
            ELSIF NOT more THEN
                EXECUTE format('LOCK TABLE ONLY weir.usage, weir.%I', part.name);
                EXECUTE format('SELECT ''rows have come since it was emptied'' FROM weir.%I LIMIT 1', part.name) INTO part.drift;
                UPDATE weir.usage_partitions SET drift = part.drift WHERE name = part.name;
                IF part.drift IS NULL THEN
                    EXECUTE format('DROP TABLE weir.%I', part.name);
                END IF;
            END IF;
        EXCEPTION WHEN lock_not_available THEN -- the next call tries again
            EXIT WHEN part.emptied_at IS NOT NULL; -- producers would queue up behind each further DROP
        END;
    END LOOP;
    RETURN CASE WHEN NOT more THEN emptied END;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Creates the next partitions of weir.usage, and returns how many. It returns NULL while it waits for a standby's answer:
-- call it again then.
--
-- For each new partition Postgres reads all of the default one, and keeps its writers waiting, unless a constraint proves
-- that none of its rows belongs there. With one for all of them, it reads it once.
CREATE OR REPLACE FUNCTION weir.extend_usage()
 RETURNS integer
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '100ms'
AS $function$
DECLARE
    next    bigint := pg_snapshot_xmax(pg_current_snapshot())::text;
    lo      bigint;
    hourly  bigint;
    made    integer := 0;
    part    text;
    allowed boolean;
BEGIN
    SELECT max(p.hi::text::bigint) INTO lo FROM weir.usage_partitions p;
    -- By the ids since the newest partition that is ten minutes old.
    SELECT ceil((next - p.made_xact::text::bigint) * 3600 / extract(epoch FROM clock_timestamp() - p.made_at))
      INTO hourly
      FROM weir.usage_partitions p
     WHERE p.made_at < clock_timestamp() - interval '10 minutes'
     ORDER BY p.made_at DESC
     LIMIT 1;
    hourly := greatest(hourly, 100000);
    -- Ids that are in use, or will be before this commits, belong to the default partition.
    lo := greatest(lo, next + hourly / 10);
    IF lo >= next + 24 * hourly THEN
        RETURN 0;
    END IF;
    allowed := weir.standbys_allow_locks();
    IF allowed IS NOT TRUE THEN
        RETURN CASE WHEN NOT allowed THEN 0 END;
    END IF;
    EXECUTE format('ALTER TABLE weir.usage_default ADD CONSTRAINT vacant CHECK (xact < %L OR xact >= %L)', lo, next + 25 * hourly);
    WHILE lo < next + 24 * hourly LOOP
        part := 'usage_' || lo;
        EXECUTE format('CREATE TABLE weir.%I (LIKE weir.usage INCLUDING ALL)', part); -- PARTITION OF would lock out producers
        EXECUTE format('ALTER TABLE weir.usage ATTACH PARTITION weir.%I FOR VALUES FROM (%L) TO (%L)', part, lo, lo + hourly);
        PERFORM weir.close_partition(part);
        INSERT INTO weir.usage_partitions (name, lo, hi) VALUES (part, lo::text::xid8, (lo + hourly)::text::xid8);
        lo := lo + hourly;
        made := made + 1;
    END LOOP;
    ALTER TABLE weir.usage_default DROP CONSTRAINT vacant;
    RETURN made;
END
$function$;
-- +goose StatementEnd
