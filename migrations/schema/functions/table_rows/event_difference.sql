-- Returns the entries that the change of an event bills, if its two readings are believed, or NULL if it bills nothing.
CREATE OR REPLACE FUNCTION weir.event_difference(old weir.reading, new weir.reading, moment timestamp with time zone)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
AS $function$
DECLARE
    summed boolean := new.kind IN ('sum', 'count');
    moves  boolean := false; -- the usage belongs to another tenant, time or series now
BEGIN
    IF weir.withdraw_invalid(old) THEN
        old := NULL;
    ELSIF old.at < old.began THEN -- an event from before billing began stays unbilled
        RETURN NULL;
    END IF;

    IF old.tenant_key IS NOT NULL THEN
        moves := (old.tenant_key, old.at, old.dimensions) IS DISTINCT FROM (new.tenant_key, new.at, new.dimensions)
              OR summed AND old.key <> new.key; -- so that a key's usage adds up to its row's
    END IF;
    IF moves AND old.value IS NOT NULL AND weir.recordable(new) THEN -- what is invoiced stays where it is
        moves := (SELECT ends FROM weir.period(old.tenant_key, old.meter, old.at)) > moment;
    END IF;
    IF summed THEN
        RETURN weir.value_difference(old, new, moves);
    END IF;

    -- A peak, a unique key or a level can't be taken back. The new one is recorded as well.
    IF NOT moves AND (old.value, old.key) IS NOT DISTINCT FROM (new.value, new.key) THEN
        RETURN NULL;
    END IF;
    IF NOT moves AND new.kind IN ('last', 'time_weighted') AND old.value <> new.value THEN
        new.reason := 'level';
        new.at := moment;
    END IF;
    RETURN ARRAY[new];
END
$function$;
