-- Whether no row of weir.customers has ever said more than a customer in a lane: see weir.payers.
CREATE OR REPLACE FUNCTION weir.is_plain(lane text)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT min(noted_at) IS NULL FROM weir.payers WHERE hashtext(exporter) = hashtext(lane) AND plain IS NULL
$function$;
