-- Returns the place in weir.row_shares of a row's INSERT if weir has seen it only after this change of the row.
--
-- That happens if an AFTER INSERT trigger of the application's corrects the new row: Postgres runs that UPDATE, and its
-- triggers, before weir's trigger for the INSERT. A row that was changed, deleted and inserted again has the same order.
-- But then the INSERT isn't the row's first, or doesn't lead to the value that the change begins with.
CREATE OR REPLACE FUNCTION weir.overtaken_insert(w weir.waiting_usage, old weir.reading)
 RETURNS tid
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN (
        WITH shares AS MATERIALIZED (
            SELECT ctid AS place, row_at, noted_at, inserted, seen FROM weir.row_shares WHERE (key, meter) = (old.key, w.meter)
        ), first_insert AS (
            SELECT * FROM shares WHERE inserted AND row_at = old.at ORDER BY noted_at LIMIT 1
        )
        SELECT place
          FROM first_insert
         WHERE noted_at > w.noted_at
           AND old.value = seen + (SELECT coalesce(sum(seen), 0) FROM shares WHERE row_at = old.at AND noted_at <= w.noted_at));
END
$function$;
