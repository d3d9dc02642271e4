-- Is step 2 of weir.measure_change for a row with a looked-up price: a fall refunds its part of what the row has cost,
-- and a rise has today's price. The values are at today's price too.
--
-- 100 tokens were billed 200, and cost 300 today. With 50 tokens, 100 are owed. With 110, it is 200 + 30.
CREATE OR REPLACE FUNCTION weir.owed_at_own_price(billed numeric, old_value numeric, new_value numeric)
 RETURNS numeric
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT CASE WHEN old_value IS NOT DISTINCT FROM new_value OR coalesce(old_value, 0) = new_value THEN billed -- the row only moves
            WHEN coalesce(old_value * new_value, 0) <= 0 THEN coalesce(new_value, 0) -- there is no proportion to go by
            WHEN new_value / old_value > 1 THEN billed + new_value - old_value
            ELSE trunc(billed * new_value / old_value, greatest(min_scale(billed), min_scale(new_value))) END
$function$;
