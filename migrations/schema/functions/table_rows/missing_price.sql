-- Fails the reading of a counter whose lookup finds nothing, so that weir.record_rows saves its change for later.
CREATE OR REPLACE FUNCTION weir.missing_price()
 RETURNS numeric
 LANGUAGE plpgsql
AS $function$
BEGIN
    RAISE EXCEPTION 'the lookup in a counter''s value finds nothing' USING ERRCODE = '22W01';
END
$function$;
