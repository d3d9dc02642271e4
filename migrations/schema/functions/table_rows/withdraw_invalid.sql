-- Reports whether a changed row was invalid before, and so was never billed. It removes what waits for that old state,
-- since the change bills the whole row. A row without a tenant for which nothing waits was billed, and then anonymised.
CREATE OR REPLACE FUNCTION weir.withdraw_invalid(old weir.reading)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF old.value IS NULL OR old.paused OR weir.recordable(old) THEN
        RETURN false;
    END IF;
    DELETE FROM weir.waiting_usage
     WHERE id = (SELECT id FROM weir.waiting_usage
                  WHERE usage ->> 'key' = old.key COLLATE "C" AND meter = old.meter
                    AND usage -> 'value' = to_jsonb(old.value) AND reason = 'invalid'
                  LIMIT 1 FOR UPDATE SKIP LOCKED);
    RETURN FOUND OR old.tenant_key IS NOT NULL;
END
$function$;
