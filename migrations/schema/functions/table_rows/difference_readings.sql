-- Returns the readings that bill an amount for a row. A meter that counts needs one for each unit.
CREATE OR REPLACE FUNCTION weir.difference_readings(m weir.followed_meters, key text, at timestamp with time zone, tenant_key text, dimensions jsonb, amount numeric)
 RETURNS SETOF weir.reading
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT weir.new_reading(m.meter, m.mapping ->> 'kind', key, tenant_key, at, dimensions,
                        CASE m.mapping ->> 'kind' WHEN 'count' THEN sign(amount) ELSE trim_scale(round(amount, 20)) END)
  FROM generate_series(1, CASE m.mapping ->> 'kind' WHEN 'count' THEN abs(amount) ELSE 1 END)
 WHERE amount <> 0
$function$;
