-- Leaves usage that may be a data migration to a person, and nobody pays what is in doubt meanwhile. So a rise waits.
-- The fall of a summed event is refunded, and weir.measure_changes then asks whether to bill that amount again.
CREATE OR REPLACE FUNCTION weir.hold_changes(ids bigint[], cause text)
 RETURNS void
 LANGUAGE sql
AS $function$
INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key) -- a rise that was billed in advance
SELECT tenant_key, r.meter, -value, at, dimensions, key
  FROM weir.waiting_usage w, jsonb_populate_recordset(NULL::weir.reading, data) r
 WHERE id IN (SELECT unnest(ids)) AND w.reason = 'posted' AND usage -> 'value' >= '0' AND value <> 0;
UPDATE weir.waiting_usage
   SET reason = CASE WHEN was IS NULL OR data IS NULL OR usage -> 'value' >= '0' THEN 'old' WHEN reason = 'late' THEN 'pending' ELSE reason END,
       usage = usage || jsonb_strip_nulls(jsonb_build_object('cause', cause, 'doubted', true))
 WHERE id IN (SELECT unnest(ids)) AND NOT usage ? 'doubted'
$function$;
