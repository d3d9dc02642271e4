-- Returns what weir.billed_rows says that a row was billed, or NULL. A counter's time is infinity.
CREATE OR REPLACE FUNCTION weir.billed_before(meter text, key text, row_at timestamp with time zone)
 RETURNS numeric
 LANGUAGE plpgsql
 STABLE
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN (SELECT value FROM weir.billed_rows WHERE at = row_at AND row_hash = weir.row_hash(meter, key));
END
$function$;
