-- The lines of a customer's billing period that a new price has ended by a moment, as its tenants' edges show them. The
-- parts that the provider has dropped are left out. A line takes no item that is sent after closed; NULL: unknown.
--
-- The clocks may differ by 10 seconds. If weir knew no edge yet at the time of the change, they may differ by more, as
-- on a test clock. Then only the time at which it was learnt is certain.
CREATE OR REPLACE FUNCTION weir.earlier_lines(tenants text[], meter_name text, customer text, moment timestamp with time zone)
 RETURNS TABLE(during tstzrange, closed timestamp with time zone)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT tstzrange(greatest(previous, p.begins), at),
       CASE WHEN learnt IS NOT NULL THEN least(added_at, CASE WHEN followed < at THEN at + interval '10 seconds' END) END
  FROM (SELECT *, lag(at) OVER (ORDER BY at, added_at) AS previous, min(added_at) OVER () AS followed,
               max(at) FILTER (WHERE effect = 'period') OVER () AS began
          FROM weir.edges, coalesce(kinds ->> meter_name, kind) effect
         WHERE tenant_key = ANY (tenants) AND at <= moment
           AND (meter_name = ANY (meters) AND learnt ->> meter_name = customer) IS NOT FALSE) e
  LEFT JOIN weir.period(tenant_key, meter_name, at - interval '1 second') p -- one whose bounds aren't edges
    ON learnt IS NULL AND (p.assumed OR p.anchor IS NULL)
 WHERE effect = 'price' AND (at > greatest(began, previous) AND p.ends > moment) IS NOT FALSE
$function$;
