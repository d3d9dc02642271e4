-- The parts that deal with failovers, restores and copies. Each of those starts a new history of the database: see Home
-- in scope.go. d is an item's row in weir.deliveries, and o its row in weir.outbox.

-- part: at_home
-- True if the database's history is :history, or if :history is ''. Postgres evaluates it once for each statement.
(:history::text = '' OR :history = :current_history)

-- part: current_history
-- The same value as HistorySQL, but cheaper, because it scans no table. The database's oid is the name of the directory
-- that holds its catalog, in any tablespace.
(SELECT (pg_control_system()).system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' ||
        split_part(pg_relation_filepath('pg_catalog.pg_class'), '/', -2))

-- part: unseen_attempt
-- The earliest time at which another copy of the database may have sent the item. Without gaps there is no such time.
-- This separate text saves work, because Postgres sets up every expression each time a statement runs.
NULL::timestamptz

-- part: unseen_attempt when gaps
-- During :gaps, another copy of the database was running, and may have sent items that are still open here. So an item
-- counts as attempted at the first moment of :gaps after its insertion. During :lost, which is a part of :gaps, that
-- copy may also have had usage that was lost here, and that producers have reported again since. So an item also counts
-- as attempted at the first moment of :lost after the time of its usage. The earlier moment wins.
CASE WHEN :gaps::tstzmultirange <> '{}' AND (d.cleared_at > o.inserted_at) IS NOT TRUE
     THEN least(lower(:gaps::tstzmultirange * tstzmultirange(tstzrange(o.inserted_at, NULL))),
                lower(:lost::tstzmultirange * tstzmultirange(tstzrange(coalesce(:used_at, 'infinity'), NULL)))) END

-- part: used_at
-- The time of the usage in the payload: RFC 3339, read to the second, or Unix seconds. Any other value gives NULL
-- rather than an error, since one unreadable item must not fail the claim of the others.
CASE jsonb_typeof(o.payload -> 'timestamp')
     WHEN 'string' THEN (jsonb_path_query_first_tz(to_jsonb(left(o.payload ->> 'timestamp', 19) ||
          CASE WHEN right(o.payload ->> 'timestamp', 1) = 'Z' THEN '+00:00' ELSE right(o.payload ->> 'timestamp', 6) END),
          '$.datetime()', silent => true) #>> '{}')::timestamptz
     WHEN 'number' THEN CASE WHEN (o.payload ->> 'timestamp')::numeric BETWEEN 0 AND 253402300799
          THEN to_timestamp((o.payload ->> 'timestamp')::float8) END END

-- part: exposed
-- True if commits that were lost in a failover may have had an item with the same identity as d. That applies to an
-- item that was inserted after such a period (:lost) began, in three cases:
--
--   - Its usage happened before the period ended. The claim has then dated its first attempt before its insertion.
--   - It was inserted less than 15 minutes after the period ended. Any identity may be a duplicate then, because
--     producers retry, and sequences issue the lost numbers again.
--   - It is a window that began before the period ended.
--
-- A recovery changes the times that this depends on, so it stores the answer as 'duplicate?' in provider_ref.
(d.provider_ref IS NOT DISTINCT FROM 'duplicate?' OR EXISTS (
    SELECT FROM weir.outbox o, unnest(:lost::tstzmultirange) lost
     WHERE o.id = d.id AND o.inserted_at > lower(lost) AND (d.cleared_at > o.inserted_at) IS NOT TRUE
       AND (d.first_attempt_at < o.inserted_at
            OR o.inserted_at < upper(lost) + interval '15 minutes'
            OR o.subject_kind = 'window'
               AND substring(o.subject_ref FROM '/(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)Z/') COLLATE "C"
                   <= to_char(upper(lost) AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS'))))

-- part: provider_ref
-- The value that accept.sql stores in provider_ref.
nullif(s.provider_ref, '')

-- part: provider_ref when lost
-- If the database may have lost commits, the prefix 'duplicate?' marks an item as in doubt: see lostcommits.SQL. An
-- item isn't marked if the destination has said that it was new (:new_ids). Nor is a duplicate whose first attempt is
-- dated before its insertion, since that is in doubt already. Any other duplicate keeps the word 'duplicate' after the
-- prefix.
CASE WHEN d.id IN (SELECT unnest(:new_ids::bigint[]))
       OR NOT :exposed
       OR starts_with(s.provider_ref, 'duplicate')
          AND d.first_attempt_at < (SELECT o.inserted_at FROM weir.outbox o WHERE o.id = d.id)
     THEN nullif(s.provider_ref, '')
     ELSE left(rtrim('duplicate? ' || s.provider_ref), 255) END
