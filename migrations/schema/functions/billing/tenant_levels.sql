-- The levels that add up to a destination's last value, as weir.last_levels() has them. A tenant counts if its latest
-- window is in the period and goes there, and it hasn't left since. So does the given one, if its usage reaches the moment.
CREATE OR REPLACE FUNCTION weir.tenant_levels(tenant text, meter_name text, target jsonb, moment timestamp with time zone, bound timestamp with time zone)
 RETURNS TABLE(level numeric, latest weir.windows)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT level, w
  FROM (SELECT tenant_key
          FROM (SELECT tenant_key, customer FROM weir.customers UNION ALL SELECT tenant_key, customer FROM weir.payers) c
         WHERE hashtext(customer) = hashtext(target ->> 'customer')
         UNION
        SELECT unnest(ARRAY[tenant, target ->> 'customer'])) t (name),
       LATERAL (SELECT sum(level) AS level, (array_agg(latest) FILTER (WHERE newest))[1] AS w
                  FROM weir.last_levels(name, meter_name, moment, bound)
                HAVING count(level) > 0
                OFFSET 0) l
 WHERE name = tenant AND (w).last_at >= moment AND (w).free IS NULL AND ((w).destination = target) IS NOT FALSE
    OR (w).last_at >= (SELECT begins FROM weir.period(name, meter_name, moment))
   AND (SELECT address = target OR weir.same_meter(address, target) FROM weir.address(w))
   AND NOT EXISTS (SELECT FROM weir.payer(name, target ->> 'lane', meter_name, greatest(moment, (w).last_at))
                    WHERE standing = 'free' OR customer <> target ->> 'customer')
   AND NOT EXISTS (SELECT FROM weir.tenants WHERE tenant_key = name AND state = 'moved' OFFSET 0)
$function$;
