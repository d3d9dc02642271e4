-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.home ADD COLUMN IF NOT EXISTS addresses text[] NOT NULL DEFAULT '{}'::text[];

ALTER TABLE weir.meters ADD COLUMN IF NOT EXISTS repeat boolean NOT NULL DEFAULT false;

ALTER TABLE weir.meters ADD COLUMN IF NOT EXISTS scheduled boolean NOT NULL DEFAULT false;

ALTER TABLE weir.meters ADD COLUMN IF NOT EXISTS missing_since timestamp with time zone;

ALTER TABLE weir.meters ADD COLUMN IF NOT EXISTS ended_at timestamp with time zone;

-- The settings of time-weighted meters, with the end of each row's time. Levels carry over from one row to the next,
-- unless the aggregate or the dimensions change, or a person ends them: era is when that last happened.
CREATE OR REPLACE VIEW weir.weighted_meters AS
SELECT meter, valid_from, valid_to, era, dimensions AS names, width, least(every, width) AS every, grace,
       extract(epoch FROM coalesce(unit, '1 hour')) AS seconds
  FROM (SELECT *, max(begins_era) OVER (PARTITION BY meter ORDER BY valid_from) AS era
          FROM (SELECT meter, valid_from, aggregate, dimensions, width, every, grace, unit,
                       least(lead(valid_from, 1, 'infinity') OVER w, ended_at) AS valid_to,
                       CASE WHEN (lag(aggregate) OVER w = aggregate AND lag(dimensions) OVER w = dimensions) IS NOT TRUE THEN valid_from
                            WHEN lag(ended_at) OVER w IS DISTINCT FROM ended_at THEN lag(ended_at) OVER w END AS begins_era
                  FROM weir.meters
                WINDOW w AS (PARTITION BY meter ORDER BY valid_from)) settings) eras
 WHERE aggregate = 'time_weighted' AND valid_from < valid_to;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
CREATE OR REPLACE VIEW weir.weighted_meters AS
SELECT meter, valid_from, valid_to, era, dimensions AS names, width, least(every, width) AS every, grace,
       extract(epoch FROM coalesce(unit, '1 hour')) AS seconds
  FROM (SELECT *, max(valid_from) FILTER (WHERE changed) OVER (PARTITION BY meter ORDER BY valid_from) AS era
          FROM (SELECT meter, valid_from, aggregate, dimensions, width, every, grace, unit, lead(valid_from, 1, 'infinity') OVER w AS valid_to,
                       (lag(aggregate) OVER w = aggregate AND lag(dimensions) OVER w = dimensions) IS NOT TRUE AS changed
                  FROM weir.meters
                WINDOW w AS (PARTITION BY meter ORDER BY valid_from)) settings) eras
 WHERE aggregate = 'time_weighted';

-- A dropped column keeps its grants, and the earlier release's weir doctor would warn of them.
DO $$
DECLARE
    role regrole;
BEGIN
    FOR role IN SELECT grantee FROM pg_attribute, aclexplode(attacl)
                 WHERE attrelid = 'weir.meters'::regclass AND attname = 'ended_at' AND grantee <> 0 LOOP
        EXECUTE format('REVOKE ALL (ended_at) ON weir.meters FROM %s', role);
    END LOOP;
END
$$;

ALTER TABLE weir.meters DROP COLUMN IF EXISTS ended_at;

ALTER TABLE weir.meters DROP COLUMN IF EXISTS missing_since;

ALTER TABLE weir.meters DROP COLUMN IF EXISTS scheduled;

ALTER TABLE weir.meters DROP COLUMN IF EXISTS repeat;

ALTER TABLE weir.home DROP COLUMN IF EXISTS addresses;
-- +goose StatementEnd
