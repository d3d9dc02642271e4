-- Returns the time of the latest usage of time-weighted windows. Like a sum, level × time is dated at its latest usage, so
-- that no invoice line that has ended gets the time after it. That is the moment up to which the series has accrued, or
-- at which its level fell to 0.
\set places 'ARRAY(SELECT ctid FROM weir.windows WHERE aggregate = ''time_weighted'')'
SELECT w.ctid::text AS place, greatest(w.from_at, w.billed_at, (
       SELECT least(accrued_until, CASE WHEN latest_level.total = 0 THEN latest_level.at END) - interval '1 microsecond'
         FROM weir.accruals a,
              least(a.reached, w.to_at, period.until, w.moved_at) accrued_until,
              LATERAL (SELECT at, total
                         FROM weir.levels l
                        WHERE (l.tenant_key, l.meter, l.dimensions) = (w.tenant_key, w.meter, w.dimensions)
                          AND l.at < accrued_until
                        ORDER BY l.at DESC
                        LIMIT 1) latest_level
        WHERE (a.tenant_key, a.meter, a.dimensions) = (w.tenant_key, w.meter, w.dimensions))) AS used_at
  FROM weir.windows w, weir.period(w.tenant_key, w.meter, w.last_at) period
 WHERE w.ctid = ANY (:places)
