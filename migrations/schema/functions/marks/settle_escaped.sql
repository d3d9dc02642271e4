-- Removes notes of an attached table. With bill, it first records their usage in weir.usage: for a changed row, the
-- difference to what was counted. Unlike weir.bill_escaped, it never writes the application's table.
CREATE OR REPLACE FUNCTION weir.settle_escaped(view text, ids bigint[], bill boolean)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
DECLARE
    kinds text[];
BEGIN
    -- A pass that has begun may still see a deleted row. This waits for that pass, or makes it fail.
    UPDATE weir.cursors c SET cut = c.cut + 1, written_at = CASE WHEN c.copied THEN c.written_at ELSE now() END
     WHERE 'source_' || c.source = view;
    kinds := ARRAY(SELECT e.what FROM weir.escaped_rows e
                    WHERE e.view = view AND e.id = ANY (ids) AND e.what IN ('changed', 'copied', 'deleted')
                      AND (e.certain OR (e.what = 'deleted') <> pg_visible_in_snapshot(e.mark, weir.counted(view)))
                      FOR UPDATE);
    IF NOT FOUND OR cardinality(kinds) IS DISTINCT FROM cardinality(ids) THEN
        RAISE EXCEPTION 'some of the selected rows no longer wait for a decision, or aren''t changed, copied or deleted rows '
                        'of an attached table: preview again'
            USING ERRCODE = 'no_data_found';
    ELSIF EXISTS (SELECT FROM weir.escaped_rows e WHERE e.view = view AND e.what = 'renewed') THEN
        RAISE EXCEPTION 'one of these rows may already be billed, because some billed rows got a new mark (they are noted as '
                        'renewed): run SELECT weir.bill_escaped(%, ''renewed'') first', quote_literal(view)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    IF bill THEN
        IF (SELECT bool_and(u.amount IS NOT NULL) FROM weir.escaped_usage(view, ids) u) IS NOT TRUE THEN
            RAISE EXCEPTION 'only a sum or a count with a tenant and a value can be billed as a difference: use weir.bill_escaped'
                USING ERRCODE = 'feature_not_supported';
        END IF;
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions)
        SELECT d.tenant_key, d.meter, CASE d.aggregate WHEN 'sum' THEN d.amount ELSE sign(d.amount) END, d.at, d.dimensions
          FROM (SELECT u.tenant_key, u.meter, u.at, u.dimensions, u.aggregate, sum(u.amount) AS amount
                  FROM weir.escaped_usage(view, ids) u
                 GROUP BY 1, 2, 3, 4, 5) d,
               generate_series(1, CASE d.aggregate WHEN 'sum' THEN 1 ELSE abs(d.amount) END)
         WHERE d.amount <> 0;
    END IF;
    -- The audit finds changed and copied rows in the table, as they are now.
    INSERT INTO weir.past_windows AS p (source, meter, windows, rows, value, total, emitted, corrected)
    SELECT c.source, u.meter, 0, sum(u.rows), sum(round(u.value, least(scale(u.value), 20))), 0, 0, 0
      FROM weir.cursors c, weir.escaped_usage(view, ARRAY(
           SELECT e.id FROM weir.escaped_rows e
            WHERE e.view = view AND e.id = ANY (ids) AND e.what <> 'deleted' AND e.mark > '2'
              AND pg_visible_in_snapshot(e.mark, c.since) IS NOT TRUE)) u
     WHERE 'source_' || c.source = view AND u.tenant_key <> '' AND u.meter <> '' AND num_nulls(u.value, u.at) = 0
     GROUP BY 1, 2
        ON CONFLICT (source, meter) DO UPDATE SET rows = p.rows + excluded.rows, value = p.value + excluded.value;
    DELETE FROM weir.escaped_rows e WHERE e.view = view AND e.id = ANY (ids);
END
$function$;
