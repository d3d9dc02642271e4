-- +goose Up

-- +goose StatementBegin
-- Lets new usage take the place of deleted rows of its tenant and time. A tenant's 100 are deleted, and then 250 are
-- inserted: 150 are owed in any case, and the table's setting reinserted decides about the other 100.
--
--   adds      they stay billed
--   replaces  they are taken back from the deleted row, so that a later change of the new row finds its own bill
--   not set   the same, and they wait for the setting
--
-- The same row with the same value is never billed again. A deletion counts from the start of its transaction, since
-- an ORM may insert first. An arrival without an xact still waits as late, and is billed here if it takes a place.
CREATE OR REPLACE FUNCTION weir.match_reinserted(m weir.followed_meters, arrivals weir.usage[])
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_hashjoin TO 'on'
 SET enable_nestloop TO 'off'
AS $function$
DECLARE
    choice   text := coalesce(m.mapping ->> 'reinserted', '');
    counters boolean := m.mapping ->> 'kind' = 'period_counters';
    keyed    boolean := weir.has_primary_key(m);
    noted    timestamptz := clock_timestamp();
    refunds  weir.reading[];
    released bigint[];
BEGIN
    DELETE FROM weir.deleted_rows d USING weir.row_notes n -- a data migration or a dismissed copy has taken their place
     WHERE d.at = ANY (ARRAY(SELECT DISTINCT at FROM unnest(arrivals))) AND (d.source, d.meter) = (m.source, m.meter)
       AND note IN ('moving', 'decided') AND (n.meter, n.key, n.row_at) = (d.meter, d.key, d.at) AND noted_at >= deleted_at;
    PERFORM weir.note_truncated_rows(m, arrivals) FROM weir.deleted_rows WHERE (at, meter) = ('infinity', m.meter) LIMIT 1;
    WITH arrived AS (
        SELECT *, weir.row_time(m.mapping, key, at) AS row_at
          FROM unnest(arrivals) a
         WHERE NOT counters OR ( -- A counter must be new. If its key returns, weir.measure_counter_change deals with that.
               SELECT bool_or(inserted AND s.at = a.at AND noted_at >= inserted_at) AND NOT (keyed AND min(noted_at) < inserted_at)
                 FROM weir.row_shares s WHERE (s.key, s.meter) = (a.key, m.meter))
    ), gone AS (
        SELECT ctid AS place, d.*, (SELECT b FROM weir.billed_rows b WHERE (b.at, b.row_hash) = (d.at, weir.row_hash(m.meter, d.key))) AS b
          FROM weir.deleted_rows d
         WHERE at = ANY (ARRAY(SELECT DISTINCT row_at FROM arrived)) AND (source, meter) = (m.source, m.meter)
           AND (counters AND keyed AND (SELECT max(noted_at) FROM weir.row_shares s WHERE (s.key, s.meter) = (d.key, m.meter) AND inserted) >= deleted_at) IS NOT TRUE
    ), events AS (
        SELECT NULL::tid AS place, key, tenant_key, row_at, at, dimensions, inserted_at AS moment, value, true AS is_new,
               xact IS NULL AS waits, false AS unsure
          FROM arrived
         UNION ALL
        SELECT place, key, t.tenant_key, row_at, t.at, coalesce(g.dimensions, t.dimensions), deleted_at, coalesce(value, (b).value),
               false, false, g.tenant_key IS NULL
          FROM gone g
          JOIN (SELECT DISTINCT ON (tenant_key, row_at) tenant_key, row_at, at, dimensions FROM arrived ORDER BY 1, 2, 3 DESC) t
            ON (row_at, hashtext(m.meter || ' ' || t.tenant_key)) = (g.at, coalesce(hashtext(m.meter || ' ' || g.tenant_key), (b).tenant_hash))
         WHERE coalesce(g.tenant_key = t.tenant_key, true)
    ), histories AS (
        SELECT *, billed - coalesce(sum(value) FILTER (WHERE is_new AND NOT waits) OVER (same_key ORDER BY moment DESC), 0) AS billed_before,
               CASE WHEN is_remembered THEN abs(coalesce(billed, 0) + coalesce(sum(value) FILTER (WHERE waits) OVER same_key, 0)) END AS total,
               abs(coalesce(sum(value) FILTER (WHERE NOT is_new) OVER same_key, 0)) AS total_gone,
               max(moment) FILTER (WHERE is_new) OVER same_key AS last_new,
               max(moment) FILTER (WHERE NOT is_new) OVER same_key AS last_gone,
               max(moment) FILTER (WHERE is_new) OVER same_value >= min(moment) FILTER (WHERE NOT is_new) OVER same_value AS repeats,
               bool_or(key IS NULL) OVER (PARTITION BY tenant_key, row_at) AS truncated
          FROM (SELECT *, weir.billed_before(m.meter, CASE WHEN keyed THEN key ELSE key || ' ' || tenant_key END, row_at) AS billed,
                       NOT counters AND row_at >= (SELECT complete_from FROM weir.billed_rows_cursor) AS is_remembered
                  FROM events OFFSET 0) e
        WINDOW same_key AS (PARTITION BY tenant_key, row_at, key), same_value AS (PARTITION BY tenant_key, row_at, key, value)
    ), steps AS (
        SELECT place, key, tenant_key, row_at, at, dimensions, is_new, waits, last_new, moment AS deleted_at, sign(value) AS sign,
               abs(CASE WHEN unsure THEN weir.clamp(coalesce(billed_before, 0), 0, value) ELSE value END) AS amount,
               CASE WHEN weir.is_identity(m, row_at) AND bool_or(repeats AND coalesce(total > abs(value), true))
                                                         OVER (PARTITION BY tenant_key, row_at, key) THEN key END AS same_row,
               CASE WHEN NOT is_new AND total <= total_gone AND moment = last_gone AND last_new >= moment -- no row takes its own place
                     AND row_at >= m.began -- an earlier one may have been there unbilled
                     AND NOT bool_or(is_new AND coalesce(total > total_gone, true)) OVER (PARTITION BY tenant_key, row_at, moment)
                    THEN last_new + interval '1 us' ELSE moment END AS moment,
               bool_or(is_new) OVER (PARTITION BY tenant_key, row_at, dimensions) AS has_new_dimensions
          FROM histories -- A row that was there before has only changed, or has returned after a TRUNCATE.
         WHERE (is_new AND NOT waits AND keyed AND billed_before <> 0 AND last_gone IS NULL
                AND CASE WHEN truncated THEN weir.is_identity(m, row_at) ELSE choice <> 'replaces' END) IS NOT TRUE
    ), matched AS ( -- All that is new takes a place, but for the most that has ever exceeded what had gone by then.
        SELECT *, coalesce(sum(amount) FILTER (WHERE is_new) OVER alike, 0) - greatest(0, max(excess) OVER alike) AS replacing,
               sum(amount) FILTER (WHERE NOT is_new) OVER (alike ORDER BY last_new IS NULL, NOT has_new_dimensions, moment, place) - amount AS ahead
          FROM (SELECT *, sum(CASE WHEN is_new THEN amount ELSE -amount END) OVER (PARTITION BY tenant_key, row_at, sign, same_row ORDER BY moment) AS excess
                  FROM steps) s
        WINDOW alike AS (PARTITION BY tenant_key, row_at, sign, same_row)
    ), replaced AS MATERIALIZED (
        SELECT *, sign * least(replacing - ahead, amount) AS taken
          FROM matched WHERE NOT is_new AND replacing > ahead AND amount > 0 AND (choice <> 'adds' OR same_row IS NOT NULL)
    ), removed AS (
        DELETE FROM weir.deleted_rows WHERE ctid = ANY (ARRAY(SELECT place FROM replaced))
    ), kept AS (
        INSERT INTO weir.deleted_rows
        SELECT row_at, deleted_at, m.source, m.meter, key, tenant_key, dimensions, sign * amount - taken
          FROM replaced WHERE abs(taken) < amount OR key IS NULL
    ), listed AS (
        INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
        SELECT m.source, m.meter, key, at, min(tenant_key), min(dimensions::text)::jsonb, sum(taken), noted
          FROM replaced WHERE same_row IS NOT NULL GROUP BY key, at
    ), asked AS ( -- under a key of its own, which no change of a row waits for
        INSERT INTO weir.waiting_usage (source, meter, reason, usage)
        SELECT m.source, m.meter, 'reinserted', to_jsonb(r) || jsonb_build_object('row', t.key)
          FROM replaced t, weir.difference_readings(m, m.source || ':~', t.at, t.tenant_key, t.dimensions, taken) r
         WHERE same_row IS NULL AND choice = ''
    )
    SELECT ARRAY(SELECT r FROM replaced t, weir.difference_readings(m, coalesce(t.key, m.source || ':~'), t.at, t.tenant_key, t.dimensions, -taken) r),
           ARRAY(SELECT id FROM weir.waiting_usage
                  WHERE (source, meter, reason) = (m.source, m.meter, 'late') AND was IS NULL
                    AND (usage ->> 'key', noted_at) IN (SELECT key, deleted_at FROM matched WHERE waits AND replacing > 0))
      INTO refunds, released;
    PERFORM weir.record_changes(m.source, NULL, refunds, noted, 'approved');
    PERFORM weir.settle_rows(released, true) WHERE released <> '{}' OR refunds <> '{}'; -- notes that this usage is no arrival
END
$function$;

-- Records what one statement on a followed table bills, or sets it aside. It returns the number of readings.
--
-- olds and news have the readings of the rows before and after the statement, in the same order. olds is NULL for new
-- rows, and news for deleted ones. After a change of the settings, earlier_olds and earlier_news have what the earlier
-- settings read, under the same subscripts. handling is one of:
--
--   usual     the application has written the rows, and all rules apply
--   approved  a person or a relay has decided to bill them
--   moving    a data migration has written them, which bills nothing
--   a reason of weir.waiting_usage, such as loaded: all usage is set aside for that reason
--
-- NEITHER THIS FUNCTION NOR THOSE THAT IT CALLS MAY FAIL, since they run in the application's transaction. They catch
-- no error: a block that did would take a subtransaction's id for each statement. Those that it calls rely on its search
-- path, since setting their own would slow down each write.
CREATE OR REPLACE FUNCTION weir.record_changes(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[] DEFAULT NULL::weir.reading[], earlier_news weir.reading[] DEFAULT NULL::weir.reading[])
 RETURNS integer
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    kind text := (olds[1]).kind; -- the meters of a table are all spans, all counters or all events
BEGIN
    IF olds IS NULL THEN
        PERFORM weir.record_new_rows(source, coalesce(news, '{}'), moment, handling);
    ELSIF news IS NULL THEN
        IF kind = 'span' THEN -- deleting an event or a counter refunds nothing
            PERFORM weir.record_deleted_spans(olds, moment);
        ELSIF handling <> 'moving' THEN
            INSERT INTO weir.deleted_rows (at, source, meter, key, tenant_key, dimensions, value)
            SELECT date_trunc(CASE WHEN r.period_start IS NULL THEN 'us' ELSE 'second' END, coalesce(r.period_start, r.at)),
                   record_changes.source, r.meter, r.key, r.tenant_key, r.dimensions, nullif(r.value, 0)
              FROM unnest(olds) r
             WHERE r.kind IN ('sum', 'count', 'period_counters') AND NOT r.paused AND weir.measurable(r, lenient => true)
               AND (r.value <> 0 OR r.tenant_key IS NULL)
               AND (r.at >= r.began - interval '1 day' OR EXISTS (
                    SELECT FROM weir.followed_meters m WHERE m.source = record_changes.source AND mapping ->> 'reinserted' = 'replaces'));
        END IF;
    ELSIF kind = 'span' THEN
        PERFORM weir.record_changed_spans(source, olds, news, moment, handling, earlier_olds, earlier_news);
    ELSIF kind LIKE '%counters' THEN
        PERFORM weir.record_changed_counters(source, olds, news, moment, handling, earlier_olds);
    ELSE
        PERFORM weir.record_changed_events(source, olds, news, moment, handling, earlier_olds, earlier_news);
    END IF;
    RETURN coalesce(cardinality(news), cardinality(olds), 0);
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
        IF late.unjudged >= 1000 OR EXISTS (SELECT FROM weir.waiting_usage -- a backfill is held for as long as it runs
                                         WHERE (source, reason) = (late.source, 'old')
                                           AND noted_at > late.first - interval '5 min' AND NOT usage @> '{"cause": "rescaled"}') THEN
            PERFORM weir.announce_change();
            UPDATE weir.waiting_usage SET reason = 'old' WHERE (source, reason) = (late.source, 'late');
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
                                         WHERE (source, reason) = (late.source, 'old')
                                           AND noted_at > late.first - interval '5 min' AND NOT usage @> '{"cause": "rescaled"}') THEN
            PERFORM weir.announce_change();
            UPDATE weir.waiting_usage SET reason = 'old' WHERE (source, reason) = (late.source, 'late');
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

    DELETE FROM weir.spans WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.spans WHERE seen ->> 'until' < to_char(now() - interval '91 days', 'YYYY-MM-DD') COLLATE "C"
         ORDER BY seen ->> 'until' COLLATE "C" LIMIT 100000 FOR UPDATE SKIP LOCKED));
END
$function$;

CREATE OR REPLACE FUNCTION weir.record_changes(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[] DEFAULT NULL::weir.reading[], earlier_news weir.reading[] DEFAULT NULL::weir.reading[])
 RETURNS integer
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    kind text := (olds[1]).kind; -- the meters of a table are all spans, all counters or all events
BEGIN
    IF olds IS NULL THEN
        PERFORM weir.record_new_rows(source, coalesce(news, '{}'), moment, handling);
    ELSIF news IS NULL THEN
        IF kind = 'span' THEN -- deleting an event or a counter refunds nothing
            PERFORM weir.record_deleted_spans(olds, moment);
        ELSIF handling <> 'moving' THEN
            INSERT INTO weir.deleted_rows (at, source, meter, key, tenant_key, dimensions, value)
            SELECT date_trunc(CASE WHEN r.period_start IS NULL THEN 'us' ELSE 'second' END, coalesce(r.period_start, r.at)),
                   record_changes.source, r.meter, r.key, r.tenant_key, r.dimensions, nullif(r.value, 0)
              FROM unnest(olds) r
             WHERE r.kind IN ('sum', 'count', 'period_counters') AND NOT r.paused AND weir.measurable(r, lenient => true)
               AND r.at >= r.began - interval '1 day' AND (r.value <> 0 OR r.tenant_key IS NULL);
        END IF;
    ELSIF kind = 'span' THEN
        PERFORM weir.record_changed_spans(source, olds, news, moment, handling, earlier_olds, earlier_news);
    ELSIF kind LIKE '%counters' THEN
        PERFORM weir.record_changed_counters(source, olds, news, moment, handling, earlier_olds);
    ELSE
        PERFORM weir.record_changed_events(source, olds, news, moment, handling, earlier_olds, earlier_news);
    END IF;
    RETURN coalesce(cardinality(news), cardinality(olds), 0);
END
$function$;

CREATE OR REPLACE FUNCTION weir.match_reinserted(m weir.followed_meters, arrivals weir.usage[])
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_hashjoin TO 'on'
 SET enable_nestloop TO 'off'
AS $function$
DECLARE
    choice   text := coalesce(m.mapping ->> 'reinserted', '');
    counters boolean := m.mapping ->> 'kind' = 'period_counters';
    keyed    boolean := weir.has_primary_key(m);
    noted    timestamptz := clock_timestamp();
    refunds  weir.reading[];
    released bigint[];
BEGIN
    DELETE FROM weir.deleted_rows d USING weir.row_notes n -- a data migration or a dismissed copy has taken their place
     WHERE d.at = ANY (ARRAY(SELECT DISTINCT at FROM unnest(arrivals))) AND (d.source, d.meter) = (m.source, m.meter)
       AND note IN ('moving', 'decided') AND (n.meter, n.key, n.row_at) = (d.meter, d.key, d.at) AND noted_at >= deleted_at;
    PERFORM weir.note_truncated_rows(m, arrivals) FROM weir.deleted_rows WHERE (at, meter) = ('infinity', m.meter) LIMIT 1;
    WITH arrived AS (
        SELECT *, weir.row_time(m.mapping, key, at) AS row_at
          FROM unnest(arrivals) a
         WHERE NOT counters OR ( -- A counter must be new. If its key returns, weir.measure_counter_change deals with that.
               SELECT bool_or(inserted AND s.at = a.at AND noted_at >= inserted_at) AND NOT (keyed AND min(noted_at) < inserted_at)
                 FROM weir.row_shares s WHERE (s.key, s.meter) = (a.key, m.meter))
    ), gone AS (
        SELECT ctid AS place, d.*, (SELECT b FROM weir.billed_rows b WHERE (b.at, b.row_hash) = (d.at, weir.row_hash(m.meter, d.key))) AS b
          FROM weir.deleted_rows d
         WHERE at = ANY (ARRAY(SELECT DISTINCT row_at FROM arrived)) AND (source, meter) = (m.source, m.meter)
           AND (counters AND keyed AND (SELECT max(noted_at) FROM weir.row_shares s WHERE (s.key, s.meter) = (d.key, m.meter) AND inserted) >= deleted_at) IS NOT TRUE
    ), events AS (
        SELECT NULL::tid AS place, key, tenant_key, row_at, at, dimensions, inserted_at AS moment, value, true AS is_new,
               xact IS NULL AS waits, false AS unsure
          FROM arrived
         UNION ALL
        SELECT place, key, t.tenant_key, row_at, t.at, coalesce(g.dimensions, t.dimensions), deleted_at, coalesce(value, (b).value),
               false, false, g.tenant_key IS NULL OR row_at < m.began AND NOT counters AND key IS NOT NULL
          FROM gone g
          JOIN (SELECT DISTINCT ON (tenant_key, row_at) tenant_key, row_at, at, dimensions FROM arrived ORDER BY 1, 2, 3 DESC) t
            ON (row_at, hashtext(m.meter || ' ' || t.tenant_key)) = (g.at, coalesce(hashtext(m.meter || ' ' || g.tenant_key), (b).tenant_hash))
         WHERE coalesce(g.tenant_key = t.tenant_key, true)
    ), histories AS (
        SELECT *, billed - coalesce(sum(value) FILTER (WHERE is_new AND NOT waits) OVER (same_key ORDER BY moment DESC), 0) AS billed_before,
               CASE WHEN is_remembered THEN abs(coalesce(billed, 0) + coalesce(sum(value) FILTER (WHERE waits) OVER same_key, 0)) END AS total,
               abs(coalesce(sum(value) FILTER (WHERE NOT is_new) OVER same_key, 0)) AS total_gone,
               max(moment) FILTER (WHERE is_new) OVER same_key AS last_new,
               max(moment) FILTER (WHERE NOT is_new) OVER same_key AS last_gone,
               max(moment) FILTER (WHERE is_new) OVER same_value >= min(moment) FILTER (WHERE NOT is_new) OVER same_value AS repeats,
               bool_or(key IS NULL) OVER (PARTITION BY tenant_key, row_at) AS truncated
          FROM (SELECT *, weir.billed_before(m.meter, CASE WHEN keyed THEN key ELSE key || ' ' || tenant_key END, row_at) AS billed,
                       NOT counters AND row_at >= (SELECT complete_from FROM weir.billed_rows_cursor) AS is_remembered
                  FROM events OFFSET 0) e
        WINDOW same_key AS (PARTITION BY tenant_key, row_at, key), same_value AS (PARTITION BY tenant_key, row_at, key, value)
    ), steps AS (
        SELECT place, key, tenant_key, row_at, at, dimensions, is_new, waits, last_new, moment AS deleted_at, sign(value) AS sign,
               abs(CASE WHEN unsure THEN weir.clamp(coalesce(billed_before, 0), 0, value) ELSE value END) AS amount,
               CASE WHEN weir.is_identity(m, row_at) AND bool_or(repeats AND coalesce(total > abs(value), true))
                                                         OVER (PARTITION BY tenant_key, row_at, key) THEN key END AS same_row,
               CASE WHEN NOT is_new AND total <= total_gone AND moment = last_gone AND last_new >= moment -- no row takes its own place
                     AND NOT bool_or(is_new AND coalesce(total > total_gone, true)) OVER (PARTITION BY tenant_key, row_at, moment)
                    THEN last_new + interval '1 us' ELSE moment END AS moment,
               bool_or(is_new) OVER (PARTITION BY tenant_key, row_at, dimensions) AS has_new_dimensions
          FROM histories -- A row that was there before has only changed, or has returned after a TRUNCATE.
         WHERE (is_new AND NOT waits AND keyed AND billed_before <> 0 AND last_gone IS NULL
                AND CASE WHEN truncated THEN weir.is_identity(m, row_at) ELSE choice <> 'replaces' END) IS NOT TRUE
    ), matched AS ( -- All that is new takes a place, but for the most that has ever exceeded what had gone by then.
        SELECT *, coalesce(sum(amount) FILTER (WHERE is_new) OVER alike, 0) - greatest(0, max(excess) OVER alike) AS replacing,
               sum(amount) FILTER (WHERE NOT is_new) OVER (alike ORDER BY last_new IS NULL, NOT has_new_dimensions, moment, place) - amount AS ahead
          FROM (SELECT *, sum(CASE WHEN is_new THEN amount ELSE -amount END) OVER (PARTITION BY tenant_key, row_at, sign, same_row ORDER BY moment) AS excess
                  FROM steps) s
        WINDOW alike AS (PARTITION BY tenant_key, row_at, sign, same_row)
    ), replaced AS MATERIALIZED (
        SELECT *, sign * least(replacing - ahead, amount) AS taken
          FROM matched WHERE NOT is_new AND replacing > ahead AND amount > 0 AND (choice <> 'adds' OR same_row IS NOT NULL)
    ), removed AS (
        DELETE FROM weir.deleted_rows WHERE ctid = ANY (ARRAY(SELECT place FROM replaced))
    ), kept AS (
        INSERT INTO weir.deleted_rows
        SELECT row_at, deleted_at, m.source, m.meter, key, tenant_key, dimensions, sign * amount - taken
          FROM replaced WHERE abs(taken) < amount OR key IS NULL
    ), listed AS (
        INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
        SELECT m.source, m.meter, key, at, min(tenant_key), min(dimensions::text)::jsonb, sum(taken), noted
          FROM replaced WHERE same_row IS NOT NULL GROUP BY key, at
    ), asked AS ( -- under a key of its own, which no change of a row waits for
        INSERT INTO weir.waiting_usage (source, meter, reason, usage)
        SELECT m.source, m.meter, 'reinserted', to_jsonb(r) || jsonb_build_object('row', t.key)
          FROM replaced t, weir.difference_readings(m, m.source || ':~', t.at, t.tenant_key, t.dimensions, taken) r
         WHERE same_row IS NULL AND choice = ''
    )
    SELECT ARRAY(SELECT r FROM replaced t, weir.difference_readings(m, coalesce(t.key, m.source || ':~'), t.at, t.tenant_key, t.dimensions, -taken) r),
           ARRAY(SELECT id FROM weir.waiting_usage
                  WHERE (source, meter, reason) = (m.source, m.meter, 'late') AND was IS NULL
                    AND (usage ->> 'key', noted_at) IN (SELECT key, deleted_at FROM matched WHERE waits AND replacing > 0))
      INTO refunds, released;
    PERFORM weir.record_changes(m.source, NULL, refunds, noted, 'approved');
    PERFORM weir.settle_rows(released, true) WHERE released <> '{}' OR refunds <> '{}'; -- notes that this usage is no arrival
END
$function$;
-- +goose StatementEnd
