-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.levels ADD COLUMN IF NOT EXISTS expiry boolean;

ALTER TABLE weir.meters ADD COLUMN IF NOT EXISTS expire_after interval;

-- Follows a new reading with a level of 0 at the time at which it expires, if its meter has expire_after.
--
-- With 6 hours, a reading of 250 at 08:00 gets a 0 at 14:00. The reading of 12:00 removes that, and gets its own at
-- 18:00. If it is the last one, 250 are billed until 18:00. Readings may arrive in any order. A reading that is already
-- too old when the setting begins to apply expires at that time.
--
-- It runs before the INSERT, since a reading at 14:00 would conflict with the 0.
CREATE OR REPLACE FUNCTION weir.expire_level()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    following  record;
    expires_at timestamptz;
BEGIN
    IF NOT EXISTS (SELECT FROM weir.meters WHERE meter = NEW.meter AND expire_after IS NOT NULL) THEN
        RETURN NEW;
    END IF;

    -- 1. If the previous reading hasn't expired by now, this one has come in time.
    SELECT l.at, l.expiry INTO following
      FROM weir.levels l -- compared as a row, so that only the primary key fits
     WHERE (l.tenant_key, l.meter, l.dimensions) = (NEW.tenant_key, NEW.meter, NEW.dimensions)
       AND l.key BETWEEN NEW.key AND NEW.key AND (l.key, l.at) >= (NEW.key, NEW.at)
     ORDER BY l.key, l.at
     LIMIT 1;
    IF following.expiry THEN
        DELETE FROM weir.levels l
         WHERE (l.tenant_key, l.meter, l.dimensions) = (NEW.tenant_key, NEW.meter, NEW.dimensions)
           AND l.key BETWEEN NEW.key AND NEW.key
           AND (l.key, l.at) >= (NEW.key, following.at) AND (l.key, l.at) <= (NEW.key, following.at);
    END IF;

    -- 2. This one expires at the first moment at which it is too old for the settings of that moment.
    SELECT min(greatest(NEW.at + expire_after, valid_from)) INTO expires_at
      FROM (SELECT expire_after, valid_from, lead(valid_from, 1, 'infinity') OVER (ORDER BY valid_from) AS valid_to
              FROM weir.meters
             WHERE meter = NEW.meter) settings
     WHERE NEW.at + expire_after < valid_to;
    IF expires_at IS NULL OR NEW.level = 0 THEN
        RETURN NEW;
    END IF;

    -- 3. Unless a later reading is there already, and has come in time.
    INSERT INTO weir.levels (tenant_key, meter, dimensions, key, at, level, names, expiry)
    SELECT NEW.tenant_key, NEW.meter, NEW.dimensions, NEW.key, expires_at, 0, NEW.names, true
     WHERE NOT EXISTS (
           SELECT FROM weir.levels l
            WHERE (l.tenant_key, l.meter, l.dimensions) = (NEW.tenant_key, NEW.meter, NEW.dimensions)
              AND l.key BETWEEN NEW.key AND NEW.key
              AND (l.key, l.at) > (NEW.key, NEW.at) AND (l.key, l.at) <= (NEW.key, expires_at));
    RETURN NEW;
END
$function$;
REVOKE ALL ON ROUTINE weir.expire_level() FROM PUBLIC;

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
REVOKE ALL ON ROUTINE weir.renew_expiries() FROM PUBLIC;

CREATE OR REPLACE TRIGGER expire BEFORE INSERT ON weir.levels FOR EACH ROW WHEN (new.expiry IS NULL) EXECUTE FUNCTION weir.expire_level();

CREATE OR REPLACE TRIGGER renew_expiries AFTER INSERT OR UPDATE OF expire_after ON weir.meters FOR EACH ROW EXECUTE FUNCTION weir.renew_expiries();
-- +goose StatementEnd
