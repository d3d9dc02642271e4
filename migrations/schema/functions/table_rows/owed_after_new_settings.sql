-- Is step 2 of weir.measure_change for a row that earlier settings have billed. old_value and new_value are by today's
-- settings, and new_value is NULL outside their filter.
--
-- Say the value was n, and is 2 * n now. A row of 100 was billed 100. If it grows to 130, its values are 200 and 260, and
-- 160 are owed. If it falls to 70, they are 200 and 140. That would refund 60, but the earlier settings say 70 are owed.
CREATE OR REPLACE FUNCTION weir.owed_after_new_settings(billed numeric, old_value numeric, new_value numeric, earlier_new_value numeric)
 RETURNS numeric
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    by_difference numeric; -- what today's settings add to the bill, or take from it
BEGIN
    IF old_value = new_value THEN -- a column that isn't filled yet refunds nothing
        RETURN billed;
    END IF;
    new_value := coalesce(new_value, 0);
    by_difference := billed + new_value - old_value;
    IF new_value BETWEEN 0 AND old_value THEN -- a fall goes as far as both settings allow
        RETURN least(new_value, weir.clamp(coalesce(earlier_new_value, new_value), by_difference, billed));
    END IF;
    RETURN weir.clamp(by_difference, 0, new_value); -- a backfill from 0 to 100 doesn't bill the 100 again
END
$function$;
