-- Whether two destinations, as in weir.address(), are the same customer's usage of the same meter at a provider, whatever
-- the settings call the way there. This is its only definition.
CREATE OR REPLACE FUNCTION weir.same_meter(one jsonb, other jsonb)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
BEGIN
    IF one IS NOT DISTINCT FROM other THEN
        RETURN true;
    ELSIF (one ->> 'customer' = other ->> 'customer') IS NOT TRUE OR NOT weir.same_account(one, other) THEN
        RETURN false;
    END IF;
    RETURN (one ->> 'feature' = other ->> 'feature') IS TRUE OR EXISTS (
           SELECT FROM (VALUES (1, one), (2, other)) side (n, address), LATERAL (
                  SELECT address ->> 'meter' WHERE address ? 'meter'
                   UNION ALL
                  SELECT f.value
                    FROM weir.lane_facts f
                   WHERE (f.exporter, f.fact) = (address ->> 'lane', 'feature ' || (address ->> 'feature'))) sent_to (event)
            GROUP BY event
           HAVING count(DISTINCT n) = 2);
END
$function$;
