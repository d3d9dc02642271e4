-- +goose Up
-- A partition is proved when it is full, and goes a week later. Meanwhile its owner may add rows that no cut finds, as by
-- INSERT … SELECT *. So it is proved again, and goes only in the transaction in which a proof ends.

-- +goose StatementBegin
-- Removes the rows that are older than keep, a partition at a time. It returns how many partitions it has emptied, or NULL
-- if it has more to read: call it again then. No partition goes before its rows are proved to be counted. Where they
-- aren't, weir.usage_partitions.drift says so, and the others go all the same.
--
-- THE ORDER: what reads comes before what locks. DROP keeps all producers waiting until the commit, so it comes last.
CREATE OR REPLACE FUNCTION weir.trim_usage(keep interval) RETURNS integer
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '50ms' AS $$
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
BEGIN
    -- Not in the middle of a proof: else partitions that a reader keeps from going would be read in turns, without end.
    IF NOT EXISTS (SELECT FROM weir.usage_partitions WHERE proof IS NOT NULL AND name = ANY (closed)) THEN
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
        emptied := weir.trim_default(counted, keep)::int;
    END IF;
    FOR part IN SELECT * FROM weir.usage_partitions
                 WHERE newest < clock_timestamp() - keep AND name = ANY (closed) AND (name = ANY (unread) OR emptied_at IS NOT NULL)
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
$$;
-- +goose StatementEnd
