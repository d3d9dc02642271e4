-- Removes the counters from weir.billed_rows that their tables have lacked for 36 days. A deletion leaves no trace, so
-- this reads the tables' keys: at most once a day, and only if about half of the remembered counters must be gone.
CREATE OR REPLACE FUNCTION weir.forget_deleted_counters()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
 SET enable_hashjoin TO 'on'
 SET enable_seqscan TO 'on'
 SET plan_cache_mode TO 'force_custom_plan'
 SET jit TO 'off'
AS $function$
DECLARE
    meters   weir.followed_meters[] := ARRAY(SELECT f FROM weir.followed_meters f
                                              WHERE mapping ->> 'kind' IN ('counters', 'lifetime_counters') AND weir.has_primary_key(f));
    expected bigint := (SELECT coalesce(sum(greatest(reltuples, 0)), 0) FROM unnest(meters) f JOIN pg_class c ON c.oid = f.relation);
    m        weir.followed_meters;
    hashes   bigint[];
    present  bigint[] := '{}';
BEGIN
    IF EXISTS (SELECT FROM weir.audits WHERE kind = 'counters' AND next_at > now())
       OR NOT EXISTS (SELECT FROM weir.billed_rows WHERE at = 'infinity' OFFSET 2 * expected + 1000) THEN
        RETURN;
    END IF;
    INSERT INTO weir.audits (kind, next_at, at) VALUES ('counters', now() + interval '23 hours', now())
        ON CONFLICT (kind) DO UPDATE SET next_at = excluded.next_at, at = excluded.at;

    BEGIN
        FOREACH m IN ARRAY meters LOOP
            PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
            BEGIN
                EXECUTE format('SELECT array_agg(weir.row_hash($1, %s)) FROM %s %I',
                               m.row_key, m.mapping ->> 'table', (parse_ident(m.mapping ->> 'table'))[2]) INTO hashes USING m.meter;
                RAISE no_data_found; -- a rollback releases the table's lock
            EXCEPTION WHEN no_data_found THEN
                present := present || hashes;
            END;
        END LOOP;

        WITH compared AS MATERIALIZED (
            SELECT row_hash, missed_at, p.hash IS NOT NULL AS is_present
              FROM weir.billed_rows LEFT JOIN unnest(present) p (hash) ON p.hash = row_hash
             WHERE at = 'infinity'
        ), forgotten AS (
            DELETE FROM weir.billed_rows
             WHERE at = 'infinity' AND missed_at < now() - interval '36 days'
               AND row_hash = ANY (ARRAY(SELECT row_hash FROM compared WHERE NOT is_present AND missed_at IS NOT NULL))
        )
        UPDATE weir.billed_rows
           SET missed_at = CASE WHEN missed_at IS NULL THEN now() END
         WHERE at = 'infinity' AND row_hash = ANY (ARRAY(SELECT row_hash FROM compared WHERE is_present = (missed_at IS NOT NULL)));
    EXCEPTION WHEN syntax_error_or_access_rule_violation OR lock_not_available OR deadlock_detected OR query_canceled THEN
        NULL; -- to remember a day longer does no harm
    END;
END
$function$;
