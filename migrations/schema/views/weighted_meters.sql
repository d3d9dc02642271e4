-- The settings of time-weighted meters, with the end of each row's time. Levels carry over from one row to the next,
-- unless the aggregate or the dimensions change, or a person ends them: era is when that last happened.
CREATE VIEW weir.weighted_meters AS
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
