-- Tries a proposal on a table's rows, and returns a Trial as JSON. It follows two steps that trial.go writes:
--
--   weir_source     each row's tenant, at, until, key, whether it matches where, each meter's value, and its flags
--   weir_customers  each tenant_key, with its customer if it pays
--
-- The trial is of the time from $1 to $2. $3 has each meter's aggregate, and $4 its unit of time in seconds. A reading
-- counts for $5 seconds at most, unless that is 0.
, tried AS MATERIALIZED (
    SELECT s.*, c.customer, c.tenant_key IS NOT NULL AS known,
           -- For how long a level holds: until the row's end, or else until its key's next reading.
           greatest(0, extract(epoch FROM
               least($2::timestamptz,
                     coalesce(s.until, lead(s.at) OVER (PARTITION BY s.matches, s.tenant, s.key ORDER BY s.at)),
                     s.at + make_interval(secs => nullif($5::float8, 0)))
               - greatest($1::timestamptz, s.at))) AS seconds
      FROM weir_source s
      LEFT JOIN weir_customers c ON c.tenant_key = s.tenant
), meters AS (
    SELECT * FROM unnest($3::text[], $4::numeric[]) WITH ORDINALITY m (aggregate, unit, n)
), amounts AS NOT MATERIALIZED (
    SELECT t.customer, t.tenant, t.at, t.flags, m.n, m.aggregate,
           CASE m.aggregate WHEN 'time_weighted' THEN t.meter_values[m.n] * t.seconds / m.unit ELSE t.meter_values[m.n] END AS amount
      FROM tried t, meters m
     WHERE t.matches AND t.customer IS NOT NULL
), by_tenant AS (
    SELECT customer, n,
           CASE aggregate
           WHEN 'max' THEN max(amount)
           WHEN 'last' THEN (max(ARRAY[extract(epoch FROM at), amount]) FILTER (WHERE amount IS NOT NULL))[2]
           ELSE sum(amount) END AS amount
      FROM amounts
     GROUP BY customer, tenant, n, aggregate
), by_meter AS MATERIALIZED (
    SELECT customer, n, trim_scale(round(coalesce(sum(amount), 0), 6)) AS amount FROM by_tenant GROUP BY customer, n
), bills AS MATERIALIZED (
    SELECT customer, array_agg(amount ORDER BY n) AS amounts FROM by_meter GROUP BY customer HAVING bool_or(amount > 0)
), splits AS ( -- the first meter's amount, by the value of each column that may decide what is billed
    SELECT f.place, f.value, count(*) AS rows, trim_scale(round(coalesce(sum(amount), 0), 6))::text AS amount
      FROM amounts, unnest(flags) WITH ORDINALITY f (value, place)
     WHERE n = 1
     GROUP BY f.place, f.value
)
SELECT json_build_object(
       'rows', count(*),
       'left_out', count(*) FILTER (WHERE NOT matches),
       'free', count(*) FILTER (WHERE matches AND known AND customer IS NULL),
       'unknown_tenant', count(*) FILTER (WHERE matches AND NOT known),
       'example_tenant', min(tenant) FILTER (WHERE matches AND NOT known),
       'customers', (SELECT count(*) FROM bills),
       'totals', (SELECT json_agg(total ORDER BY n)
                    FROM (SELECT n, trim_scale(sum(amount))::text AS total FROM by_meter GROUP BY n) t),
       'largest', (SELECT json_agg(json_build_object('customer', customer, 'amounts', amounts::text[]))
                     FROM (SELECT * FROM bills ORDER BY amounts DESC, customer LIMIT 5) b)),
       (SELECT coalesce(json_agg(s), '[]') FROM (SELECT * FROM splits ORDER BY place, rows DESC, value LIMIT 500) s)
  FROM tried
