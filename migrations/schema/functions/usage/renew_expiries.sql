-- Gives the levels that are already counted the expiries of a meter's new settings, from the time at which those apply.
CREATE OR REPLACE FUNCTION weir.renew_expiries()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
DECLARE
    earlier interval := OLD.expire_after;
    series  record;
BEGIN
    IF TG_OP = 'INSERT' THEN
        SELECT expire_after INTO earlier
          FROM weir.meters
         WHERE meter = NEW.meter AND valid_from < NEW.valid_from
         ORDER BY valid_from DESC
         LIMIT 1;
    END IF;
    IF earlier IS NOT DISTINCT FROM NEW.expire_after THEN
        RETURN NULL;
    END IF;
    FOR series IN SELECT tenant_key, meter, dimensions FROM weir.accruals WHERE meter = NEW.meter LOOP
        -- 1. Remove the expiries of the earlier settings, and have the series accrue again from the first of them.
        WITH removed AS (
            DELETE FROM weir.levels l
             WHERE (l.tenant_key, l.meter, l.dimensions) = (series.tenant_key, series.meter, series.dimensions)
               AND l.at >= NEW.valid_from AND l.expiry
         RETURNING l.at
        )
        UPDATE weir.accruals a
           SET stale_from = least(a.stale_from, first.at),
               next_at = least(a.next_at, first.at)
          FROM (SELECT min(at) AS at FROM removed) first
         WHERE (a.tenant_key, a.meter, a.dimensions) = (series.tenant_key, series.meter, series.dimensions)
           AND first.at IS NOT NULL;

        -- 2. Insert each reading again that may hold from then on. That adds only its expiry: see weir.expire_level().
        WITH RECURSIVE series_levels AS NOT MATERIALIZED (
            SELECT * FROM weir.levels l
             WHERE (l.tenant_key, l.meter, l.dimensions) = (series.tenant_key, series.meter, series.dimensions)
        ), keys (key) AS (
            SELECT min(key) FROM series_levels
             UNION ALL
            SELECT (SELECT min(l.key) FROM series_levels l WHERE l.key > keys.key) FROM keys WHERE key IS NOT NULL
        ), holding AS (
            SELECT last.*
              FROM keys, LATERAL (
                   SELECT * FROM series_levels l
                    WHERE l.key BETWEEN keys.key AND keys.key AND (l.key, l.at) < (keys.key, NEW.valid_from)
                    ORDER BY l.key DESC, l.at DESC
                    LIMIT 1) last
             UNION ALL
            SELECT * FROM series_levels WHERE at >= NEW.valid_from
        )
        INSERT INTO weir.levels (tenant_key, meter, dimensions, key, at, level, names)
        SELECT tenant_key, meter, dimensions, key, at, level, names FROM holding WHERE level <> 0
            ON CONFLICT DO NOTHING;
    END LOOP;
    RETURN NULL;
END
$function$;
