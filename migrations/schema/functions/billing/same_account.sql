-- Whether two destinations, as in weir.address(), lead to one account of a provider in one mode. They do unless
-- something shows otherwise, since that doubt may only lower a bill. An account may be reached at several addresses.
CREATE OR REPLACE FUNCTION weir.same_account(one jsonb, other jsonb)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
WITH facts AS (
    SELECT side.n, known.*
      FROM (VALUES (1, one), (2, other)) side (n, address), LATERAL (
           SELECT f.fact, f.value
             FROM weir.lane_facts f
            WHERE (f.exporter, f.mode, f.account) = (address ->> 'lane', address ->> 'mode', address ->> 'account')
            UNION ALL
           SELECT 'account', address ->> 'account' WHERE address ->> 'account' <> '') known
), compared AS ( -- NULL: it isn't known of both
    SELECT jsonb_object_agg(fact, first && second) AS agrees
      FROM (SELECT fact, array_agg(value) FILTER (WHERE n = 1), array_agg(value) FILTER (WHERE n = 2)
              FROM facts
             GROUP BY fact) sides (fact, first, second)
)
SELECT (one ? 'lane' AND other ? 'lane' AND one ->> 'mode' = other ->> 'mode') IS TRUE
   AND coalesce(agrees ->> 'type', 'true')::boolean
   AND coalesce(agrees ->> 'account', agrees ->> 'url', 'true')::boolean
  FROM compared
$function$;
