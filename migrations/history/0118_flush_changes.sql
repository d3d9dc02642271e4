-- +goose Up

-- +goose StatementBegin
-- Returns when all usage of the tenant that was committed before the call is in the outbox. Call it before a
-- subscription is cancelled or a price changes. It commits, so it can't be called in a transaction: usage of that
-- transaction couldn't be seen by others. It warns if weir doesn't know the tenant.
--
-- A procedure that commits has no search_path of its own, so each name has its schema.
CREATE OR REPLACE PROCEDURE weir.flush_usage(IN tenant text, IN patience interval DEFAULT '00:01:00'::interval)
 LANGUAGE plpgsql
AS $procedure$
DECLARE
    request bigint;
    held    integer;
    began   timestamptz := pg_catalog.clock_timestamp();
BEGIN
    INSERT INTO weir.flushes (tenant_key) VALUES (tenant) RETURNING id INTO request;
    COMMIT;
    LOOP
        SELECT f.held INTO held FROM weir.flushes f WHERE f.id OPERATOR(pg_catalog.=) request;
        COMMIT;
        EXIT WHEN held IS NOT NULL;
        IF pg_catalog.clock_timestamp() OPERATOR(pg_catalog.>) (began OPERATOR(pg_catalog.+) patience) THEN
            RAISE EXCEPTION 'weir.flush_usage: no relay has counted the usage within %', patience
                USING ERRCODE = 'query_canceled', HINT = 'weir usage status says how far it is counted.';
        END IF;
        PERFORM pg_catalog.pg_sleep(0.01);
        COMMIT;
    END LOOP;
    IF held OPERATOR(pg_catalog.>) 0 THEN
        RAISE EXCEPTION 'weir.flush_usage: % of the tenant''s windows or changed rows are held', held
            USING ERRCODE = 'WE003', HINT = 'weir usage status says why for windows, and weir queue for the rows of followed tables.';
    ELSIF NOT pg_catalog.has_function_privilege('weir.knows_tenant(pg_catalog.text)', 'EXECUTE') THEN
        RAISE NOTICE 'weir.flush_usage: this role may not check that tenant % exists', pg_catalog.to_json(tenant)
            USING HINT = 'Run weir migrate roles.';
    ELSIF NOT weir.knows_tenant(tenant) THEN
        RAISE WARNING 'weir.flush_usage: nothing was flushed: tenant % has no usage, no customer and no edge',
                      pg_catalog.to_json(tenant)
            USING HINT = 'Check its tenant_key, also for upper and lower case, with weir usage series.';
    END IF;
END
$procedure$;

-- Does what a trigger couldn't know yet: it repeats lookups, tells late events from a backfill, and forgets old rows.
-- Up to few late events are billed without waiting for more, and so are those that a flush waits for.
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
    FOR late IN
        SELECT source, max(rows) AS rows, min(first) AS first, max(last) AS last
          FROM (SELECT source, count(*) AS rows, min(noted_at) AS first, max(noted_at) AS last
                  FROM weir.waiting_usage WHERE reason = 'late' GROUP BY source, meter) l
         GROUP BY source
    LOOP
        IF late.rows >= 1000 OR EXISTS (SELECT FROM weir.waiting_usage -- a backfill is held for as long as it runs
                                         WHERE (source, reason) = (late.source, 'old')
                                           AND noted_at > late.first - interval '5 min') THEN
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
        PERFORM weir.read_again(m, '{locked}');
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

-- Returns the rows of weir.waiting_usage that a flush has to cover, once for each tenant whose bill they change: the one
-- that gains usage, and those that lose it. Unless all_tenants is set, it returns only those from before an open request
-- of that tenant. waiting_for is one of:
--
--   relay   a relay will bill it, or leave it to a person. The tenant is '' if the row may well change nothing for
--           any of them: its tenant isn't looked up yet, or it is billed in advance
--   person  it waits for approval, or behind a row that somebody must deal with. Free usage is left out
CREATE OR REPLACE FUNCTION weir.waiting_changes(waiting_for text, all_tenants boolean)
 RETURNS TABLE(id bigint, tenant_key text, noted_at timestamp with time zone)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    measured CONSTANT text[] := '{posted,pending,approved}';
    asked    jsonb; -- when each tenant last asked for a flush
    wanted   text[] := CASE waiting_for WHEN 'relay' THEN '{late,locked,invalid,posted,pending,approved}'
                                        ELSE '{old,loaded,untraced,reset,level,pending,approved}' END;
BEGIN
    SELECT jsonb_object_agg(tenant_key, asked_at) || jsonb_build_object('', max(asked_at)) INTO asked
      FROM (SELECT tenant_key, max(asked_at) AS asked_at
              FROM weir.flushes WHERE done_at IS NULL AND edge IS NULL GROUP BY tenant_key) f;
    IF asked IS NULL AND NOT all_tenants THEN
        RETURN;
    END IF;
    RETURN QUERY
    WITH changes AS NOT MATERIALIZED (
        SELECT *
          FROM weir.waiting_usage w
         WHERE reason = ANY (wanted)
           AND (reason <> 'invalid' OR data IS NOT NULL AND NOT usage ? 'asked')
           AND ((source, meter) IN (SELECT source, meter FROM weir.followed_meters)) IS TRUE
           AND CASE WHEN reason = ANY (measured) THEN (waiting_for = 'person') = ( -- weir.measure_changes passes it over
                    ((source, meter) IN (SELECT source, meter FROM weir.followed_meters WHERE unread IS NOT NULL))
                    OR EXISTS (SELECT FROM weir.waiting_usage e
                                WHERE e.columns IS NOT NULL AND (e.source, e.meter) = (w.source, w.meter)
                                  AND e.noted_at < w.noted_at AND e.reason = 'unreadable')
                    OR EXISTS (SELECT FROM weir.waiting_usage e
                                WHERE e.usage ->> 'key' = w.was -> 0 ->> 'key' COLLATE "C" AND e.meter = w.meter
                                  AND (e.noted_at < w.noted_at AND e.reason <> ALL (measured || '{late,locked,moving}')) IS TRUE
                               OFFSET 0))
               ELSE true END
    ), tenants AS (
        SELECT c.id, c.meter, c.reason, c.noted_at, coalesce(c.usage -> 'at', c.was -> 0 -> 'at') #>> '{}' AS at, t.tenant_key
          FROM changes c, LATERAL (
               SELECT CASE WHEN c.reason = 'invalid' OR c.columns IS NOT NULL THEN '' ELSE c.usage ->> 'tenant_key' END
                UNION ALL
               SELECT coalesce(c.was -> 0, c.was -> 'old') ->> 'tenant_key' WHERE c.columns IS NULL
                UNION ALL
               SELECT piece ->> 'tenant_key'
                 FROM weir.spans s, jsonb_array_elements(nullif(s.pieces, 'null')) piece
                WHERE c.usage ->> 'kind' = 'span' AND (s.meter, s.key) = (c.meter, c.usage ->> 'key')) t (tenant_key)
         UNION ALL
        -- A row may have been billed to its parent's earlier tenant. A backfill of millions must not stall a pass.
        SELECT c.id, c.meter, c.reason, c.noted_at, c.was -> 0 ->> 'at', s.tenant_key
          FROM (SELECT * FROM changes WHERE jsonb_typeof(was) = 'array' LIMIT 10000) c, LATERAL (
               SELECT tenant_key FROM weir.row_shares s WHERE (s.key, s.meter) = (c.was -> 0 ->> 'key', c.meter) OFFSET 0) s
    ), days AS MATERIALIZED ( -- As in weir queue, who pays is looked up for the first and last row of each tenant's day.
        SELECT tenant_key, meter, min(moment) AS first_at, max(moment) AS last_at,
               array_agg(id) AS ids, array_agg(reason) AS reasons, array_agg(noted_at) AS times
          FROM (SELECT *, coalesce(at::timestamptz, noted_at) AS moment FROM tenants) t
         WHERE tenant_key IS NOT NULL AND (all_tenants OR noted_at <= (asked ->> tenant_key)::timestamptz)
         GROUP BY tenant_key, meter, date_bin('1 day', moment, '2000-01-01Z')
    )
    SELECT DISTINCT c.id, CASE c.reason WHEN 'posted' THEN '' ELSE d.tenant_key END COLLATE "default", c.noted_at
      FROM (SELECT * FROM days d
             WHERE waiting_for = 'relay' OR NOT EXISTS (
                   SELECT FROM (SELECT exporter FROM weir.meters m WHERE m.meter = d.meter ORDER BY valid_from DESC LIMIT 1) lane
                    WHERE (weir.payer(d.tenant_key, lane.exporter, d.meter, d.first_at)).standing = 'free'
                      AND (weir.payer(d.tenant_key, lane.exporter, d.meter, d.last_at)).standing = 'free')
            OFFSET 0) d,
           unnest(d.ids, d.reasons, d.times) c (id, reason, noted_at);
END
$function$;
REVOKE ALL ON ROUTINE weir.waiting_changes(text,boolean) FROM PUBLIC;

-- Roles that count usage go on flushing, also before weir migrate roles has run.
DO $$
DECLARE
    relay regrole;
BEGIN
    FOR relay IN SELECT DISTINCT grantee FROM pg_class, aclexplode(relacl)
                  WHERE oid = 'weir.windows'::regclass AND privilege_type = 'INSERT' AND grantee NOT IN (0, relowner) LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.waiting_changes TO %s', relay);
    END LOOP;
END
$$;
-- +goose StatementEnd
