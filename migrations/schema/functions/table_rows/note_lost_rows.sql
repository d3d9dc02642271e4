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
