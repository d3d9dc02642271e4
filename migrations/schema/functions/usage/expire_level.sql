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
