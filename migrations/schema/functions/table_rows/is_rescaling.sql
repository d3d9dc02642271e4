-- Reports whether a statement has multiplied the quantities of 20 or more events by one factor, as a change of their unit
-- does. The factor must be at least 2 or at most a tenth, and the events unequal and over an hour old.
CREATE OR REPLACE FUNCTION weir.is_rescaling(olds weir.reading[], news weir.reading[], moment timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN EXISTS (
        SELECT FROM (SELECT (was).meter, (was).value, (became).value / (was).value AS factor
                       FROM (SELECT unnest(olds) AS was, unnest(news) AS became) pairs
                      WHERE (was).kind = 'sum' AND (was).at BETWEEN (was).began AND moment - interval '1 hour'
                        AND (was).value BETWEEN 1e-20 AND 1e29 AND (became).value BETWEEN 1e-20 AND 1e29) changes
         GROUP BY meter
        HAVING count(*) >= 20 AND min(value) < max(value)
           AND max(factor) <= min(factor) * 1.001 AND (min(factor) >= 2 OR max(factor) <= 0.1));
END
$function$;
