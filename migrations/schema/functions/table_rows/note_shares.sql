-- Is step 4 of weir.measure_change: it adds up all usage of a row, of which new is the last entry, and notes the sums as
-- the row's shares. The share that has new also says how much of the row's value they account for.
--
-- A row needs no shares if it will tell the same by itself: its readings don't vary, and it was billed what they say.
CREATE OR REPLACE FUNCTION weir.note_shares(w weir.waiting_usage, new weir.reading, usage weir.reading[], accounted_for numeric, is_whole boolean, row_varies boolean)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    WITH sums AS (
        SELECT tenant_key, at, dimensions, sum(value) AS value, max(ordinality) = cardinality(usage) AS has_new
          FROM unnest(usage) WITH ORDINALITY
         GROUP BY tenant_key, at, dimensions
    ), shares AS (
        SELECT *, CASE WHEN has_new THEN accounted_for ELSE 0 END AS seen FROM sums WHERE value <> 0 OR has_new
    )
    INSERT INTO weir.row_shares (row_at, at, noted_at, whole, meter, key, tenant_key, dimensions, value, seen)
    SELECT coalesce(new.at, w.noted_at), at, w.noted_at, is_whole, w.meter, new.key, tenant_key, dimensions, value, seen
      FROM shares
     WHERE row_varies OR is_whole OR EXISTS (SELECT FROM shares WHERE value <> seen);
END
$function$;
