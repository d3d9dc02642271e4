-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.merged_items ADD COLUMN IF NOT EXISTS first_identity bytea;

ALTER TABLE weir.merged_items ADD COLUMN IF NOT EXISTS attempt_delays smallint[];

ALTER TABLE weir.merged_items ADD COLUMN IF NOT EXISTS accept_delays smallint[];
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.merged_items_first_idx;

CREATE INDEX CONCURRENTLY merged_items_first_idx ON weir.merged_items (first_identity) WHERE first_identity IS NOT NULL;

-- +goose StatementBegin
-- What the earlier lines of a billing period bill for a last value. Each bills the latest item that reached it in time.
-- If that is in doubt, the higher level counts, so the period is never billed too much. A window stands for its items
-- if those are gone.
CREATE OR REPLACE FUNCTION weir.billed_level(tenants text[], meter_name text, target jsonb, moment timestamp with time zone)
 RETURNS numeric
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    during tstzrange;
    closed timestamptz;
    billed numeric := 0;
BEGIN
    FOR during, closed IN SELECT * FROM weir.earlier_lines(tenants, meter_name, target ->> 'customer', moment) LOOP
        SELECT billed + greatest((max(possible))[2], (max(certain))[2], 0) INTO billed
          FROM (SELECT i.*
                  FROM weir.windows w, LATERAL (
                       SELECT max(item) AS possible,
                              max(item) FILTER (WHERE stamp < date_trunc('minute', upper(during))
                                                  AND coalesce(merged.accepted <= upper(during), accepted_at < upper(during))) AS certain
                         FROM (SELECT) one
                         LEFT JOIN (weir.window_items(w) sent JOIN weir.deliveries USING (id)) ON true
                         LEFT JOIN LATERAL ( -- Merged levels differ in their timestamps. These times are rounded up.
                              SELECT sent.at + m.attempt_delay * interval '1 second' AS attempted,
                                     sent.at + m.accept_delay * interval '1 second' AS accepted
                                FROM weir.merged_items k,
                                     unnest(k.seconds, k.attempt_delays, k.accept_delays) m (seconds, attempt_delay, accept_delay)
                               WHERE (k.id, k.inserted_at) = (sent.id, sent.made)
                                 AND sent.at + m.seconds * interval '1 second'
                                   = (SELECT (o.payload ->> 'timestamp')::timestamptz FROM weir.outbox o WHERE o.id = sent.id)
                              OFFSET 0) merged ON true,
                              coalesce(at, billed_at) stamp,
                              LATERAL (SELECT ARRAY[extract(epoch FROM stamp), coalesce(value, emitted)]) v (item)
                        WHERE stamp <@ during
                          AND (coalesce(merged.attempted - interval '0.999999 s', first_attempt_at, made) < closed) IS NOT FALSE) i
                 WHERE hashtext(meter || destination::text) = hashtext(meter_name || target::text) AND destination = target
                   AND aggregate || '' = 'last' AND revision > 0 AND from_at < upper(during)
                   AND billed_at < upper(during) + interval '1 hour' -- one that a late edge has torn has items on both sides
                   AND billed_at > coalesce(lower(during), '-infinity') - interval '1 hour' AND possible IS NOT NULL
                 ORDER BY billed_at DESC
                 LIMIT 5) latest; -- The series of an hour take turns to send.
    END LOOP;
    RETURN billed;
END
$function$;

-- The items that a window has enqueued in this database, as far as they are kept. Those from before the correction of a
-- failover are left out, since the provider may have other values for them.
--
-- Items that were merged while the window could still change have the id of the one that stayed, and were made when it was.
CREATE OR REPLACE FUNCTION weir.window_items(w weir.windows)
 RETURNS TABLE(id bigint, made timestamp with time zone, at timestamp with time zone, value numeric)
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT item.*
  FROM (SELECT * FROM weir.address(w) OFFSET 0) a, LATERAL (
       SELECT o.id, o.inserted_at, (o.payload ->> 'timestamp')::timestamptz - m.seconds * interval '1 second', m.value
         FROM (SELECT * FROM weir.merged_items
                WHERE first_identity = weir.identity(w.tenant_key, 'window', ref || '/1', address ->> 'lane',
                                                     address ->> 'account', address ->> 'mode', a.mapping_version)
                  AND w.revision < 1000000
               OFFSET 0) k,
              LATERAL (SELECT * FROM weir.outbox WHERE (id, inserted_at) = (k.id, k.inserted_at) OFFSET 0) o,
              unnest(k.seconds[:w.revision], k.amounts[:w.revision]) m (seconds, value)
        UNION ALL
       SELECT o.id, o.inserted_at, (o.payload ->> 'timestamp')::timestamptz, (o.payload ->> 'value')::numeric
         FROM weir.outbox o
        WHERE o.identity = ANY (ARRAY(
              SELECT weir.identity(w.tenant_key, 'window', ref || '/' || n, address ->> 'lane', address ->> 'account',
                                   address ->> 'mode', a.mapping_version)
                FROM generate_series(w.revision - w.revision % 1000000 + 1, w.revision) n))
       OFFSET 0) item
OFFSET 0
$function$;
-- +goose StatementEnd
