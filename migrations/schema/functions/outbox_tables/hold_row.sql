-- Holds a row of an outbox table, and with it its line. It reports whether the row wasn't held for an error before.
-- A row with an error is tried again after a minute, and a locked one after half of the time that it has waited.
CREATE OR REPLACE FUNCTION weir.hold_row(subscription text, line text, key text, error text, locked boolean)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    began timestamptz;
BEGIN
    DELETE FROM weir.held_rows h
     WHERE h.subscription = hold_row.subscription AND h.line = hold_row.line
    RETURNING CASE WHEN h.key = hold_row.key AND h.locked = hold_row.locked THEN h.since END INTO began;
    INSERT INTO weir.held_rows (subscription, line, key, error, locked, since, retry_at)
    VALUES (subscription, line, key, left(error, 500), locked, coalesce(began, now()),
            clock_timestamp() + CASE WHEN locked THEN least(greatest((now() - began) / 2, '10 ms'), '5 s') ELSE '1 minute' END);
    RETURN began IS NULL AND NOT locked;
END
$function$;
