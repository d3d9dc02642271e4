-- Notes that a table's rows without a quantity are meant, which ends the finding of weir.judge_empty_rows until their
-- share rises further. It returns a row for each meter that had one, as if that had waited in weir.waiting_usage.
CREATE OR REPLACE FUNCTION weir.accept_empty_rows(name text, up_to timestamp with time zone)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE sql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
WITH found AS (
    SELECT source, meter, result -> 'stopped' AS stopped
      FROM weir.comparisons
     WHERE source = name AND (result #>> '{stopped,since}')::timestamptz <= up_to
       FOR UPDATE
), accepted AS (
    UPDATE weir.comparisons c
       SET result = result || jsonb_build_object('stopped', NULL,
                                                 'meant', jsonb_build_object('share', coalesce(stopped -> 'share', '1'), 'at', now()))
      FROM found f
     WHERE (c.source, c.meter) = (f.source, f.meter)
)
SELECT w.*
  FROM found f, jsonb_populate_record(NULL::weir.waiting_usage, jsonb_build_object(
       'source', f.source, 'meter', f.meter, 'reason', 'stopped', 'noted_at', stopped -> 'since',
       'usage', jsonb_build_object('rows', stopped -> 'rows'))) w
$function$;
