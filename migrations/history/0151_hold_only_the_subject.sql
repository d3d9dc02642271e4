-- +goose Up

-- +goose StatementBegin
-- Returns the late rows that belong to a table's burst, which lasts while they and those held since a time are 100.
-- It has the tenants with 100 rows, and those that share a statement. If 100 rows beyond the largest tenant's came tenant
-- by tenant, a migration may be going through all of them, and nothing tells its rows from others.
CREATE OR REPLACE FUNCTION weir.burst_rows(name text, since timestamp with time zone)
 RETURNS bigint[]
 LANGUAGE sql
 STABLE
AS $function$
WITH recent AS (
    SELECT id, reason, meter, tenant, min(tenant) OVER (PARTITION BY noted_at) < max(tenant) OVER (PARTITION BY noted_at) AS shared
      FROM weir.waiting_usage, concat(usage ->> 'tenant_key') tenant
     WHERE source = name AND (reason = 'late' OR reason IN ('old', 'lowered') AND noted_at > since AND NOT usage @> '{"cause": "rescaled"}')
), counted AS (
    SELECT *, count(*) FILTER (WHERE NOT shared) OVER (PARTITION BY meter, tenant) AS of_tenant,
           count(*) FILTER (WHERE NOT shared) OVER (PARTITION BY meter) AS unshared, count(*) OVER (PARTITION BY meter) AS total
      FROM recent
)
SELECT array_agg(id)
  FROM (SELECT id, reason, max(total) OVER () >= 100 AND (bool_or(shared OR of_tenant >= 100) OVER (PARTITION BY tenant)
                                                          OR max(unshared) OVER () - max(of_tenant) OVER () >= 100) AS belongs
          FROM counted) c
 WHERE belongs AND reason = 'late'
$function$;
REVOKE ALL ON ROUTINE weir.burst_rows(text,timestamp with time zone) FROM PUBLIC;

-- Returns the events that have come in the hour before older ones of their tenant and time were deleted, as when rows are
-- copied to new ids first. Each is returned once, dated like that deletion. Unless a table replaces its rows, times
-- that may be equal by chance don't count: dates, and the whole second in which a row is inserted. Beyond that hour,
-- retention does the same. So for a week, it takes a time with a fraction of a second, and an event that came an hour late.
CREATE OR REPLACE FUNCTION weir.forerunners(m weir.followed_meters, since timestamp with time zone)
 RETURNS SETOF weir.usage
 LANGUAGE sql
 SET enable_hashjoin TO 'on'
 SET enable_nestloop TO 'off'
AS $function$
WITH gone AS MATERIALIZED (
    SELECT at, tenant_key, min(dimensions::text)::jsonb AS dimensions, max(deleted_at) AS deleted_at,
           min((SELECT coalesce(billed_at, '-infinity') FROM weir.billed_rows b WHERE (b.at, row_hash) = (d.at, weir.row_hash(meter, key)))) AS first_billed
      FROM weir.deleted_rows d WHERE deleted_at > since AND (source, meter) = (m.source, m.meter) GROUP BY 1, 2
)
UPDATE weir.billed_rows b SET billed_at = NULL
  FROM gone g
 WHERE b.at = ANY (ARRAY(SELECT DISTINCT at FROM gone)) AND (b.at, tenant_hash) = (g.at, hashtext(m.meter || ' ' || tenant_key))
   AND billed_at > first_billed AND billed_at < deleted_at
   AND billed_at > deleted_at - CASE WHEN b.at <> date_trunc('second', b.at) AND billed_at > greatest(first_billed, b.at) + '1 hour' THEN interval '7 days' ELSE '1 hour' END
   AND row_hash <> weir.row_hash(m.meter, m.source || ':~') -- weir's own corrections
   AND (m.mapping ? 'reinserted' OR weir.has_primary_key(m) AND m.mapping ->> 'kind' <> 'period_counters'
        AND b.at NOT IN (date_trunc('day', b.at, m.mapping ->> 'zone'), date_trunc('day', b.at, 'UTC'))
        AND (b.at <> date_trunc('second', b.at) OR billed_at > b.at + interval '1 min'))
   AND NOT EXISTS (SELECT FROM weir.deleted_rows d WHERE d.at = ANY (ARRAY(SELECT at FROM gone)) AND (d.at, weir.row_hash(meter, key)) = (b.at, row_hash))
RETURNING tenant_key, m.meter, value, b.at, dimensions, m.source || ':?', '0'::xid8, deleted_at
$function$;

-- Asks a person about changes of sums and counters if they look like a new unit: 20 rows have moved over fivefold in the
-- same direction within five minutes. Requests that end do that too, so rows of the last hour count only if most share
-- their factor. A row that falls to 0 by itself is a refund, and counts only with its like. Once a person has called such
-- changes real, those of up to twice their size are ordinary. A change that doesn't count is held only if it has the
-- statement or the factor of those that do.
CREATE OR REPLACE FUNCTION weir.hold_rewrites()
 RETURNS void
 LANGUAGE sql
AS $function$
WITH changes AS (
    SELECT id, source, meter, reason, noted_at, factor,
           CASE WHEN factor > 1 THEN 'up' WHEN max(factor) OVER (PARTITION BY source, meter, noted_at, factor > 1) > 0 THEN 'down' END AS direction,
           coalesce(was -> 0 ->> 'at', usage ->> 'at')::timestamptz < noted_at - interval '1 hour'
           OR factor > 0 AND 2 * count(*) OVER (PARTITION BY source, meter, round(ln(nullif(factor, 0)), 2))
                             > count(*) OVER (PARTITION BY source, meter, factor > 1) AS counts
      FROM weir.waiting_usage CROSS JOIN CAST(usage ->> 'factor' AS numeric) factor
      LEFT JOIN (SELECT meter, min(nullif(level, 0)) / 2 AS lowest, max(level) * 2 AS highest, min(level) AS smallest
                   FROM weir.row_notes WHERE note = 'rescaled' GROUP BY meter) billed USING (meter)
     WHERE factor NOT BETWEEN least(lowest, 1) AND greatest(highest, 1) AND factor IS DISTINCT FROM smallest
       AND (reason IN ('late', 'posted', 'pending') OR reason IN ('old', 'lowered') AND noted_at > now() - interval '10 min')
)
SELECT weir.hold_changes(array_agg(id), 'rescaled')
  FROM (SELECT *, count(*) FILTER (WHERE counts) OVER nearby AS together,
               bool_or(counts) OVER (PARTITION BY source, meter, direction, noted_at)
               OR factor BETWEEN min(factor) FILTER (WHERE counts) OVER alike / 1.01 AND max(factor) FILTER (WHERE counts) OVER alike * 1.01 AS belongs
          FROM changes
        WINDOW alike AS (PARTITION BY source, meter, direction), nearby AS (alike ORDER BY noted_at RANGE BETWEEN '5 min' PRECEDING AND '5 min' FOLLOWING)) c
 WHERE together >= 20 AND belongs AND reason NOT IN ('old', 'lowered')
HAVING count(*) > 0
$function$;

-- Reports whether an event that has the key and time of an earlier one is the same row. A mere date doesn't say so.
-- If the time is a part of the key, each whole quarter of an hour may be one, since it is midnight in some zone.
CREATE OR REPLACE FUNCTION weir.is_identity(m weir.followed_meters, at timestamp with time zone)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT weir.has_primary_key(m) AND m.mapping ->> 'kind' <> 'period_counters'
   AND (extract(epoch FROM at) % 900 <> 0 OR NOT weir.mentions(m.row_key, m.mapping ->> 'at')
        AND at <> date_trunc('day', at, m.mapping ->> 'zone') AND at <> date_trunc('day', at, 'UTC'))
$function$;

-- Reports whether new usage may be that of a row in a partition that was lost. All of today's rows may have a round time,
-- and retention drops a partition each night. So those count only for a while, which keeps the table from being read all day.
-- Once a row is an hour old, weir.record_new_rows knows it by its key.
CREATE OR REPLACE FUNCTION weir.may_be_lost(row_at timestamp with time zone, inserted_at timestamp with time zone, lost_at timestamp with time zone)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT row_at <= lost_at AND (row_at <> date_trunc('minute', row_at) OR inserted_at < lost_at + '15 min'
                              OR inserted_at - row_at NOT BETWEEN '1 hour' AND '1 day')
$function$;

-- Notes in weir.deleted_rows the events that have gone without a DELETE, if new usage has come at their times. The table
-- tells: they are what was billed there beyond its rows. If 200 were billed for a row of 100, that row has returned.
-- If a tenant's rows of one time have 120 and were billed 220, another row of 100 was in a partition that is lost.
-- A row that is still there is left out if a lookup or a cleared tenant may explain its surplus, unless it has just been
-- billed its whole value, as by an insert, or a loss is already known there.
CREATE OR REPLACE FUNCTION weir.note_lost_rows(m weir.followed_meters, arrivals weir.usage[])
 RETURNS void
 LANGUAGE plpgsql
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    truncated_at timestamptz := weir.truncated_at(m);
    keyed        boolean := weir.has_primary_key(m);
    drifts       boolean := weir.varies(m.mapping) OR weir.has_lookup(m.mapping ->> 'tenant');
    times        timestamptz[];
    rows         weir.reading[];
BEGIN
    SELECT array_agg(at) INTO times -- at which more was billed than one arrival's usage
      FROM (SELECT at, hashtext(meter || ' ' || tenant_key) AS tenant_hash, min(CASE WHEN xact IS NULL THEN 0 ELSE value END) AS arrived
              FROM unnest(arrivals)
             WHERE value > 0 AND (weir.may_be_lost(at, inserted_at, m.partition_lost_at) OR at <= truncated_at AND weir.is_identity(m, at)
                   AND (xact IS NULL OR weir.billed_before(meter, key, at) > value)) -- new keys are left to weir.note_truncated_rows
             GROUP BY 1, 2) a
      JOIN (SELECT at, tenant_hash, sum(value) AS billed FROM weir.billed_rows
             WHERE at = ANY (ARRAY(SELECT DISTINCT at FROM unnest(arrivals))) GROUP BY 1, 2) b USING (at, tenant_hash)
     WHERE billed > arrived;
    IF times IS NULL THEN
        RETURN;
    END IF;
    PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
    BEGIN
        EXECUTE format('SELECT ARRAY(%s)', weir.readings_sql(ARRAY[m], format(E'(SELECT * FROM %s WHERE (%s\n)::timestamptz = ANY ($1))',
                       m.mapping ->> 'table', weir.mapping_sql(m) ->> 'at'))) INTO rows USING times;
    EXCEPTION WHEN syntax_error_or_access_rule_violation OR data_exception OR cardinality_violation OR plpgsql_error THEN
        RETURN; -- The settings don't fit the table, which is a problem of its own. Its other usage must go on.
    END;

    WITH sides (tenant_key, at, key, value, billed, arrived, inserted_at) AS (
        SELECT tenant_key COLLATE "C", at, key COLLATE "C", coalesce(value, 0), 0.0, 0.0, NULL::timestamptz FROM unnest(rows)
         UNION ALL
        SELECT tenant_key, at, key, 0, CASE WHEN xact IS NULL THEN value END, value, inserted_at FROM unnest(arrivals) WHERE value > 0
         UNION ALL
        SELECT tenant_key, at, key, 0, -value, 0, NULL FROM weir.deleted_rows WHERE at = ANY (times) AND (source, meter) = (m.source, m.meter)
    ), keys AS (
        SELECT tenant_key, at, key, sum(value) AS value, sum(billed) AS billed, sum(arrived) AS arrived, min(inserted_at) AS arrived_at,
               bool_or(inserted_at IS NULL AND billed = 0) AS present,
               array_agg(arrived) AS entries, weir.billed_before(m.meter, key, at) + sum(billed) - sum(value) AS surplus
          FROM sides GROUP BY 1, 2, 3
    ), repeats AS ( -- A row that doubles while its price halves seems to have a surplus too.
        SELECT *, CASE WHEN value > 0 AND surplus > 0 AND weir.is_identity(m, at) AND (at <= truncated_at OR NOT weir.varies(m.mapping)) THEN
               CASE WHEN surplus = ANY (entries) THEN surplus WHEN value = ANY (entries) AND surplus % value = 0 THEN value END END AS repeated,
               keyed AND present AND (tenant_key IS NULL OR drifts AND (value = 0 OR value <> ALL (entries))
                                      AND NOT bool_or(key IS NULL) OVER (PARTITION BY tenant_key, at)) AS stays
          FROM keys
    ), tenants AS (
        SELECT tenant_key, at, min(arrived_at) AS arrived_at, least(sum(value), sum(arrived)) AS most,
               sum(billed - value - CASE WHEN repeated > 0 THEN surplus ELSE 0 END) FILTER (WHERE NOT stays) AS surplus
          FROM repeats GROUP BY 1, 2
    )
    INSERT INTO weir.deleted_rows (at, deleted_at, source, meter, key, tenant_key, value)
    SELECT at, least(arrived_at, CASE WHEN at <= truncated_at THEN truncated_at END), m.source, m.meter, key, tenant_key, repeated
      FROM repeats, generate_series(1, surplus / repeated)
     UNION ALL
    SELECT t.at, arrived_at, m.source, m.meter, NULL, tenant_key, least(most, surplus + billed)
      FROM tenants t
      JOIN (SELECT at, tenant_hash, coalesce(sum(value) FILTER (WHERE stays IS NULL), 0) AS billed FROM weir.billed_rows
              LEFT JOIN (SELECT at, weir.row_hash(m.meter, key) AS row_hash, stays FROM repeats WHERE stays) s USING (at, row_hash)
             WHERE at = ANY (times) GROUP BY 1, 2) b
        ON (b.at, tenant_hash) = (t.at, hashtext(m.meter || ' ' || tenant_key))
     WHERE most > 0 AND surplus + billed > 0 AND (t.at <= truncated_at) IS NOT TRUE AND NOT m.mapping @> '{"reinserted": "adds"}';
END
$function$;

-- Does what a trigger couldn't know yet: it repeats lookups, tells late events from restored ones and from a backfill,
-- and forgets old rows. Up to few late events are billed without waiting for more, and so are those that a flush waits for.
CREATE OR REPLACE FUNCTION weir.review_rows(few integer)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    m    weir.followed_meters;
    late record;
    run  record;
    ids  bigint[];
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    IF pg_sequence_last_value('weir.announced_change') > pg_snapshot_xmax(pg_current_snapshot())::text::bigint THEN
        PERFORM weir.announce_change(); -- a dump has brought another server's transaction id
    END IF;
    PERFORM weir.record_postponed();
    DELETE FROM weir.row_shares WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.row_shares WHERE row_at < now() - interval '91 days' ORDER BY row_at LIMIT 500000));
    LOOP
        EXIT WHEN NOT weir.remember_billed_rows(20000) OR clock_timestamp() > statement_timestamp() + interval '5 s';
    END LOOP;
    UPDATE weir.waiting_usage SET reason = 'loaded', usage = usage || '{"cause": "returned"}' -- its tenant has changed
     WHERE reason = 'late' AND was IS NULL AND usage -> 'inserted' = 'true' AND noted_at < now()
       AND (SELECT value <> 0 AND (tenant_hash <> hashtext(meter || ' ' || (usage ->> 'tenant_key')) OR usage ->> 'cause' IS NOT NULL)
              FROM weir.billed_rows WHERE at = (usage ->> 'at')::timestamptz AND row_hash = weir.row_hash(meter, usage ->> 'key'));
    PERFORM weir.settle_rows(array_agg(id), false) -- they replace rows from before billing began, which stay unbilled
       FROM weir.followed_meters f JOIN weir.waiting_usage w USING (source, meter)
      WHERE mapping ->> 'reinserted' = 'replaces' AND reason = 'old' AND usage -> 'inserted' = 'true' AND EXISTS (
            SELECT FROM weir.deleted_rows d
             WHERE (d.at, d.meter, d.source, d.tenant_key) = ((usage ->> 'at')::timestamptz, f.meter, f.source, usage ->> 'tenant_key')
               AND d.at < began AND deleted_at <= noted_at
               AND NOT EXISTS (SELECT FROM weir.billed_rows b WHERE (b.at, tenant_hash) = (d.at, hashtext(f.meter || ' ' || d.tenant_key))))
     HAVING count(*) > 0;
    PERFORM weir.hold_rewrites();
    PERFORM weir.settle_rows(array_agg(id), true) FROM weir.waiting_usage
      WHERE reason = 'late' AND usage ->> 'factor' IS NOT NULL AND noted_at < now() - interval '5 min' HAVING count(*) > 0;
    FOR late IN
        SELECT source, max(rows) AS rows, max(unjudged) AS unjudged, min(first) AS first, max(last) AS last
          FROM (SELECT source, count(*) AS rows, count(*) - count(usage ->> 'factor') AS unjudged, min(noted_at) AS first, max(noted_at) AS last
                  FROM weir.waiting_usage WHERE reason = 'late' GROUP BY source, meter) l
         GROUP BY source
    LOOP
        SELECT weir.burst_rows(late.source, late.first - interval '5 min') INTO ids
         WHERE late.unjudged >= 1000 OR EXISTS (SELECT FROM weir.waiting_usage -- a backfill is held for as long as it runs
                                         WHERE source = late.source AND reason IN ('old', 'lowered')
                                           AND noted_at > late.first - interval '5 min' AND NOT usage @> '{"cause": "rescaled"}');
        IF ids IS NOT NULL THEN
            PERFORM weir.announce_change(), weir.hold_changes(ids, NULL);
            PERFORM weir.settle_waiting(late.source, 'late', now() - interval '5 min', true) -- others wait to see if it spreads
              WHERE late.first < now() - interval '5 min' AND EXISTS (SELECT FROM weir.waiting_usage WHERE (source, reason) = (late.source, 'late'));
        ELSIF late.rows <= few OR late.last < now() - interval '2 min' OR late.first < now() - interval '1 hour' THEN
            PERFORM weir.settle_waiting(late.source, 'late', late.last, true);
        ELSE
            WITH flushed AS MATERIALIZED (
                SELECT w.*
                  FROM weir.waiting_changes('relay', all_tenants => false) c,
                       LATERAL (SELECT * FROM weir.waiting_usage WHERE id = c.id OFFSET 0) w
                 WHERE w.source = late.source
            )
            SELECT array_agg(id) INTO ids
              FROM (SELECT id, reason, noted_at FROM flushed
                     UNION -- the change of a sum is measured after the earlier ones of its row, whoever they concern
                    SELECT e.id, e.reason, e.noted_at
                      FROM flushed f, LATERAL (
                           SELECT * FROM weir.waiting_usage
                            WHERE usage ->> 'key' = f.was -> 0 ->> 'key' COLLATE "C" AND meter = f.meter
                           OFFSET 0) e
                     WHERE e.noted_at < f.noted_at) w
             WHERE reason = 'late' AND noted_at <= late.last;
            IF ids IS NOT NULL THEN
                PERFORM weir.settle_rows(ids, true);
            END IF;
        END IF;
    END LOOP;

    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.has_lookup(concat(mapping - 'table')) AND weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        PERFORM weir.read_again(m, CASE WHEN EXISTS (SELECT FROM weir.waiting_usage
                                                      WHERE (source, meter) = (m.source, m.meter) AND columns IS NOT NULL
                                                        AND usage ->> 'cause' = 'no_price')
                                        THEN '{locked,unreadable}'::text[] ELSE '{locked}' END);
        CONTINUE WHEN m.mapping ->> 'kind' <> 'span'
                   OR EXISTS (SELECT FROM weir.waiting_usage WHERE source = m.source AND columns IS NOT NULL);
        FOR run IN -- a running row follows its parent
            SELECT r AS adopted, was
              FROM (SELECT array_agg(seen) AS runs, weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass,
                                                                      array_agg(stored.lookup)) AS rows
                      FROM weir.spans s, weir.stored_reading(seen) stored
                     WHERE seen ->> 'until' > to_char(now() - interval '1 day', 'YYYY-MM-DD') COLLATE "C"
                       AND s.meter = m.meter AND starts_with(s.key, m.source || ':') AND stored.lookup IS NOT NULL) a,
                   unnest(runs, rows) u (was, j),
                   weir.stored_reading(was || jsonb_build_object('tenant_key', j -> 'weir_known')) r
             WHERE j ->> 'weir_known' <> was ->> 'tenant_key' AND r.until > clock_timestamp() AND weir.recordable(r)
        LOOP
            PERFORM weir.announce_change();
            PERFORM FROM weir.spans WHERE (meter, key, seen) = (m.meter, run.was ->> 'key', run.was) FOR UPDATE SKIP LOCKED;
            IF FOUND THEN
                PERFORM weir.record_span(run.adopted, clock_timestamp(), 'adopted');
            END IF;
        END LOOP;
    END LOOP;
    PERFORM weir.find_tenants(false);

    -- Events from before billing began that change again and again may be counters, so some are noted before they go.
    WITH today AS (
        SELECT meter, key FROM weir.row_notes WHERE note = 'changed' AND noted_at > now() - interval '24 hours'
    )
    INSERT INTO weir.row_notes (meter, key, note)
    SELECT meter, key, 'changed'
      FROM (SELECT meter, key FROM weir.spans WHERE seen ->> 'until' = '-infinity' COLLATE "C" LIMIT 20) changed
     WHERE (meter, key) NOT IN (SELECT meter, key FROM today GROUP BY meter, key HAVING count(*) >= 3)
       AND (SELECT count(*) FROM today) < 1000;
    DELETE FROM weir.spans WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.spans WHERE seen ->> 'until' < to_char(now() - interval '91 days', 'YYYY-MM-DD') COLLATE "C"
         ORDER BY seen ->> 'until' COLLATE "C" LIMIT 100000 FOR UPDATE SKIP LOCKED));
END
$function$;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.review_rows(few integer)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    m    weir.followed_meters;
    late record;
    run  record;
    ids  bigint[];
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    IF pg_sequence_last_value('weir.announced_change') > pg_snapshot_xmax(pg_current_snapshot())::text::bigint THEN
        PERFORM weir.announce_change(); -- a dump has brought another server's transaction id
    END IF;
    PERFORM weir.record_postponed();
    DELETE FROM weir.row_shares WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.row_shares WHERE row_at < now() - interval '91 days' ORDER BY row_at LIMIT 500000));
    LOOP
        EXIT WHEN NOT weir.remember_billed_rows(20000) OR clock_timestamp() > statement_timestamp() + interval '5 s';
    END LOOP;
    UPDATE weir.waiting_usage SET reason = 'loaded', usage = usage || '{"cause": "returned"}' -- its tenant has changed
     WHERE reason = 'late' AND was IS NULL AND usage -> 'inserted' = 'true' AND noted_at < now()
       AND (SELECT value <> 0 AND (tenant_hash <> hashtext(meter || ' ' || (usage ->> 'tenant_key')) OR usage ->> 'cause' IS NOT NULL)
              FROM weir.billed_rows WHERE at = (usage ->> 'at')::timestamptz AND row_hash = weir.row_hash(meter, usage ->> 'key'));
    PERFORM weir.settle_rows(array_agg(id), false) -- they replace rows from before billing began, which stay unbilled
       FROM weir.followed_meters f JOIN weir.waiting_usage w USING (source, meter)
      WHERE mapping ->> 'reinserted' = 'replaces' AND reason = 'old' AND usage -> 'inserted' = 'true' AND EXISTS (
            SELECT FROM weir.deleted_rows d
             WHERE (d.at, d.meter, d.source, d.tenant_key) = ((usage ->> 'at')::timestamptz, f.meter, f.source, usage ->> 'tenant_key')
               AND d.at < began AND deleted_at <= noted_at
               AND NOT EXISTS (SELECT FROM weir.billed_rows b WHERE (b.at, tenant_hash) = (d.at, hashtext(f.meter || ' ' || d.tenant_key))))
     HAVING count(*) > 0;
    PERFORM weir.hold_rewrites();
    PERFORM weir.settle_rows(array_agg(id), true) FROM weir.waiting_usage
      WHERE reason = 'late' AND usage ->> 'factor' IS NOT NULL AND noted_at < now() - interval '5 min' HAVING count(*) > 0;
    FOR late IN
        SELECT source, max(rows) AS rows, max(unjudged) AS unjudged, min(first) AS first, max(last) AS last
          FROM (SELECT source, count(*) AS rows, count(*) - count(usage ->> 'factor') AS unjudged, min(noted_at) AS first, max(noted_at) AS last
                  FROM weir.waiting_usage WHERE reason = 'late' GROUP BY source, meter) l
         GROUP BY source
    LOOP
        IF late.unjudged >= 1000 OR EXISTS (SELECT FROM weir.waiting_usage -- a backfill is held for as long as it runs
                                         WHERE source = late.source AND reason IN ('old', 'lowered')
                                           AND noted_at > late.first - interval '5 min' AND NOT usage @> '{"cause": "rescaled"}') THEN
            PERFORM weir.announce_change();
            PERFORM weir.hold_changes(array_agg(id), NULL) FROM weir.waiting_usage WHERE (source, reason) = (late.source, 'late');
        ELSIF late.rows <= few OR late.last < now() - interval '2 min' OR late.first < now() - interval '1 hour' THEN
            PERFORM weir.settle_waiting(late.source, 'late', late.last, true);
        ELSE
            WITH flushed AS MATERIALIZED (
                SELECT w.*
                  FROM weir.waiting_changes('relay', all_tenants => false) c,
                       LATERAL (SELECT * FROM weir.waiting_usage WHERE id = c.id OFFSET 0) w
                 WHERE w.source = late.source
            )
            SELECT array_agg(id) INTO ids
              FROM (SELECT id, reason, noted_at FROM flushed
                     UNION -- the change of a sum is measured after the earlier ones of its row, whoever they concern
                    SELECT e.id, e.reason, e.noted_at
                      FROM flushed f, LATERAL (
                           SELECT * FROM weir.waiting_usage
                            WHERE usage ->> 'key' = f.was -> 0 ->> 'key' COLLATE "C" AND meter = f.meter
                           OFFSET 0) e
                     WHERE e.noted_at < f.noted_at) w
             WHERE reason = 'late' AND noted_at <= late.last;
            IF ids IS NOT NULL THEN
                PERFORM weir.settle_rows(ids, true);
            END IF;
        END IF;
    END LOOP;

    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.has_lookup(concat(mapping - 'table')) AND weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        PERFORM weir.read_again(m, CASE WHEN EXISTS (SELECT FROM weir.waiting_usage
                                                      WHERE (source, meter) = (m.source, m.meter) AND columns IS NOT NULL
                                                        AND usage ->> 'cause' = 'no_price')
                                        THEN '{locked,unreadable}'::text[] ELSE '{locked}' END);
        CONTINUE WHEN m.mapping ->> 'kind' <> 'span'
                   OR EXISTS (SELECT FROM weir.waiting_usage WHERE source = m.source AND columns IS NOT NULL);
        FOR run IN -- a running row follows its parent
            SELECT r AS adopted, was
              FROM (SELECT array_agg(seen) AS runs, weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass,
                                                                      array_agg(stored.lookup)) AS rows
                      FROM weir.spans s, weir.stored_reading(seen) stored
                     WHERE seen ->> 'until' > to_char(now() - interval '1 day', 'YYYY-MM-DD') COLLATE "C"
                       AND s.meter = m.meter AND starts_with(s.key, m.source || ':') AND stored.lookup IS NOT NULL) a,
                   unnest(runs, rows) u (was, j),
                   weir.stored_reading(was || jsonb_build_object('tenant_key', j -> 'weir_known')) r
             WHERE j ->> 'weir_known' <> was ->> 'tenant_key' AND r.until > clock_timestamp() AND weir.recordable(r)
        LOOP
            PERFORM weir.announce_change();
            PERFORM FROM weir.spans WHERE (meter, key, seen) = (m.meter, run.was ->> 'key', run.was) FOR UPDATE SKIP LOCKED;
            IF FOUND THEN
                PERFORM weir.record_span(run.adopted, clock_timestamp(), 'adopted');
            END IF;
        END LOOP;
    END LOOP;
    PERFORM weir.find_tenants(false);

    -- Events from before billing began that change again and again may be counters, so some are noted before they go.
    WITH today AS (
        SELECT meter, key FROM weir.row_notes WHERE note = 'changed' AND noted_at > now() - interval '24 hours'
    )
    INSERT INTO weir.row_notes (meter, key, note)
    SELECT meter, key, 'changed'
      FROM (SELECT meter, key FROM weir.spans WHERE seen ->> 'until' = '-infinity' COLLATE "C" LIMIT 20) changed
     WHERE (meter, key) NOT IN (SELECT meter, key FROM today GROUP BY meter, key HAVING count(*) >= 3)
       AND (SELECT count(*) FROM today) < 1000;
    DELETE FROM weir.spans WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.spans WHERE seen ->> 'until' < to_char(now() - interval '91 days', 'YYYY-MM-DD') COLLATE "C"
         ORDER BY seen ->> 'until' COLLATE "C" LIMIT 100000 FOR UPDATE SKIP LOCKED));
END
$function$;

CREATE OR REPLACE FUNCTION weir.note_lost_rows(m weir.followed_meters, arrivals weir.usage[])
 RETURNS void
 LANGUAGE plpgsql
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    truncated_at timestamptz := weir.truncated_at(m);
    times        timestamptz[];
    rows         weir.reading[];
BEGIN
    SELECT array_agg(at) INTO times -- at which more was billed than one arrival's usage
      FROM (SELECT at, hashtext(meter || ' ' || tenant_key) AS tenant_hash, min(CASE WHEN xact IS NULL THEN 0 ELSE value END) AS arrived
              FROM unnest(arrivals)
             WHERE value > 0 AND (weir.may_be_lost(at, inserted_at, m.partition_lost_at) OR at <= truncated_at AND weir.is_identity(m, at)
                   AND (xact IS NULL OR weir.billed_before(meter, key, at) > value)) -- new keys are left to weir.note_truncated_rows
             GROUP BY 1, 2) a
      JOIN (SELECT at, tenant_hash, sum(value) AS billed FROM weir.billed_rows
             WHERE at = ANY (ARRAY(SELECT DISTINCT at FROM unnest(arrivals))) GROUP BY 1, 2) b USING (at, tenant_hash)
     WHERE billed > arrived;
    IF times IS NULL THEN
        RETURN;
    END IF;
    PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
    BEGIN
        EXECUTE format('SELECT ARRAY(%s)', weir.readings_sql(ARRAY[m], format(E'(SELECT * FROM %s WHERE (%s\n)::timestamptz = ANY ($1))',
                       m.mapping ->> 'table', weir.mapping_sql(m) ->> 'at'))) INTO rows USING times;
    EXCEPTION WHEN syntax_error_or_access_rule_violation OR data_exception OR cardinality_violation OR plpgsql_error THEN
        RETURN; -- The settings don't fit the table, which is a problem of its own. Its other usage must go on.
    END;

    WITH sides (tenant_key, at, key, value, billed, arrived, inserted_at) AS (
        SELECT tenant_key COLLATE "C", at, key COLLATE "C", value, 0.0, 0.0, NULL::timestamptz FROM unnest(rows)
         UNION ALL
        SELECT tenant_key, at, key, 0, CASE WHEN xact IS NULL THEN value END, value, inserted_at FROM unnest(arrivals) WHERE value > 0
         UNION ALL
        SELECT tenant_key, at, key, 0, -value, 0, NULL FROM weir.deleted_rows WHERE at = ANY (times) AND (source, meter) = (m.source, m.meter)
    ), keys AS (
        SELECT tenant_key, at, key, sum(value) AS value, sum(billed) AS billed, sum(arrived) AS arrived, min(inserted_at) AS arrived_at,
               array_agg(arrived) AS entries, weir.billed_before(m.meter, key, at) + sum(billed) - sum(value) AS surplus
          FROM sides GROUP BY 1, 2, 3
    ), repeats AS ( -- A row that doubles while its price halves seems to have a surplus too.
        SELECT *, CASE WHEN value > 0 AND surplus > 0 AND weir.is_identity(m, at) AND (at <= truncated_at OR NOT weir.varies(m.mapping)) THEN
               CASE WHEN surplus = ANY (entries) THEN surplus WHEN value = ANY (entries) AND surplus % value = 0 THEN value END END AS repeated
          FROM keys
    ), tenants AS (
        SELECT tenant_key, at, min(arrived_at) AS arrived_at, least(sum(value), sum(arrived)) AS most,
               sum(billed - value - CASE WHEN repeated > 0 THEN surplus ELSE 0 END) AS surplus
          FROM repeats GROUP BY 1, 2
    )
    INSERT INTO weir.deleted_rows (at, deleted_at, source, meter, key, tenant_key, value)
    SELECT at, least(arrived_at, CASE WHEN at <= truncated_at THEN truncated_at END), m.source, m.meter, key, tenant_key, repeated
      FROM repeats, generate_series(1, surplus / repeated)
     UNION ALL
    SELECT t.at, arrived_at, m.source, m.meter, NULL, tenant_key, least(most, surplus + billed)
      FROM tenants t
      JOIN (SELECT at, tenant_hash, sum(value) AS billed FROM weir.billed_rows WHERE at = ANY (times) GROUP BY 1, 2) b
        ON (b.at, tenant_hash) = (t.at, hashtext(m.meter || ' ' || tenant_key))
     WHERE least(most, surplus + billed) > 0 AND (t.at <= truncated_at) IS NOT TRUE AND NOT m.mapping @> '{"reinserted": "adds"}';
END
$function$;

CREATE OR REPLACE FUNCTION weir.may_be_lost(row_at timestamp with time zone, inserted_at timestamp with time zone, lost_at timestamp with time zone)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT row_at <= lost_at AND (row_at <> date_trunc('minute', row_at) OR inserted_at < lost_at + '15 min' OR row_at < inserted_at - interval '1 day')
$function$;

CREATE OR REPLACE FUNCTION weir.is_identity(m weir.followed_meters, at timestamp with time zone)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT weir.has_primary_key(m) AND m.mapping ->> 'kind' <> 'period_counters'
   AND at <> date_trunc('day', at, m.mapping ->> 'zone') AND at <> date_trunc('day', at, 'UTC')
$function$;

CREATE OR REPLACE FUNCTION weir.hold_rewrites()
 RETURNS void
 LANGUAGE sql
AS $function$
WITH changes AS (
    SELECT id, source, meter, reason, noted_at,
           CASE WHEN factor > 1 THEN 'up' WHEN max(factor) OVER (PARTITION BY source, meter, noted_at, factor > 1) > 0 THEN 'down' END AS direction,
           coalesce(was -> 0 ->> 'at', usage ->> 'at')::timestamptz < noted_at - interval '1 hour'
           OR factor > 0 AND 2 * count(*) OVER (PARTITION BY source, meter, round(ln(nullif(factor, 0)), 2))
                             > count(*) OVER (PARTITION BY source, meter, factor > 1) AS counts
      FROM weir.waiting_usage CROSS JOIN CAST(usage ->> 'factor' AS numeric) factor
      LEFT JOIN (SELECT meter, min(nullif(level, 0)) / 2 AS lowest, max(level) * 2 AS highest, min(level) AS smallest
                   FROM weir.row_notes WHERE note = 'rescaled' GROUP BY meter) billed USING (meter)
     WHERE factor NOT BETWEEN least(lowest, 1) AND greatest(highest, 1) AND factor IS DISTINCT FROM smallest
       AND (reason IN ('late', 'posted', 'pending') OR reason IN ('old', 'lowered') AND noted_at > now() - interval '10 min')
)
SELECT weir.hold_changes(array_agg(id), 'rescaled')
  FROM (SELECT *, count(*) FILTER (WHERE counts) OVER nearby AS together FROM changes
        WINDOW nearby AS (PARTITION BY source, meter, direction ORDER BY noted_at RANGE BETWEEN '5 min' PRECEDING AND '5 min' FOLLOWING)) c
 WHERE together >= 20 AND reason NOT IN ('old', 'lowered')
HAVING count(*) > 0
$function$;

CREATE OR REPLACE FUNCTION weir.forerunners(m weir.followed_meters, since timestamp with time zone)
 RETURNS SETOF weir.usage
 LANGUAGE sql
 SET enable_hashjoin TO 'on'
 SET enable_nestloop TO 'off'
AS $function$
WITH gone AS MATERIALIZED (
    SELECT at, tenant_key, min(dimensions::text)::jsonb AS dimensions, max(deleted_at) AS deleted_at,
           min((SELECT coalesce(billed_at, '-infinity') FROM weir.billed_rows b WHERE (b.at, row_hash) = (d.at, weir.row_hash(meter, key)))) AS first_billed
      FROM weir.deleted_rows d WHERE deleted_at > since AND (source, meter) = (m.source, m.meter) GROUP BY 1, 2
)
UPDATE weir.billed_rows b SET billed_at = NULL
  FROM gone g
 WHERE b.at = ANY (ARRAY(SELECT DISTINCT at FROM gone)) AND (b.at, tenant_hash) = (g.at, hashtext(m.meter || ' ' || tenant_key))
   AND billed_at > first_billed AND billed_at < deleted_at
   AND billed_at > deleted_at - CASE WHEN b.at <> date_trunc('second', b.at) AND billed_at > greatest(first_billed, b.at) + '1 hour' THEN interval '7 days' ELSE '1 hour' END
   AND row_hash <> weir.row_hash(m.meter, m.source || ':~') -- weir's own corrections
   AND (m.mapping ? 'reinserted' OR weir.is_identity(m, b.at) AND (b.at <> date_trunc('second', b.at) OR billed_at > b.at + interval '1 min'))
   AND NOT EXISTS (SELECT FROM weir.deleted_rows d WHERE d.at = ANY (ARRAY(SELECT at FROM gone)) AND (d.at, weir.row_hash(meter, key)) = (b.at, row_hash))
RETURNING tenant_key, m.meter, value, b.at, dimensions, m.source || ':?', '0'::xid8, deleted_at
$function$;

DROP ROUTINE IF EXISTS weir.burst_rows(text,timestamp with time zone);
-- +goose StatementEnd
