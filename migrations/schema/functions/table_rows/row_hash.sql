-- Names a row's meter and key in weir.billed_rows. It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.row_hash(meter text, key text)
 RETURNS bigint
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT hashtextextended((meter COLLATE "C") || ' ' || (key COLLATE "C"), 0)
$function$;
