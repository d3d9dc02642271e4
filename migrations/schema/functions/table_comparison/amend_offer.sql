-- If the comparison has offered a row with a start and an end, this lets the row's change wait with that offer, and
-- returns true. Approving bills the states in their order: a size of 2 until the change, say, and 8 after it.
CREATE OR REPLACE FUNCTION weir.amend_offer(old weir.reading, new weir.reading, moment timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
DECLARE
    offer   weir.waiting_usage;
    offered weir.reading;
    state   jsonb;
BEGIN
    IF old.value IS NOT NULL AND new.value IS NULL THEN -- a refund leaves nothing to offer
        RETURN false;
    END IF;
    SELECT * INTO offer
      FROM weir.waiting_usage
     WHERE usage ->> 'key' = old.key COLLATE "C" AND meter = old.meter AND usage ? 'compared'
     ORDER BY noted_at DESC
     LIMIT 1
       FOR UPDATE;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    offered := weir.stored_reading(offer.usage);
    new.tenant_key := coalesce(new.tenant_key, offered.tenant_key);
    IF offer.usage ->> 'cause' = 'admitted' THEN -- the time before the offer stays free
        new.began := offered.began;
    END IF;
    IF old.value IS NOT DISTINCT FROM new.value THEN -- a new price isn't part of this change
        new.value := offered.value;
    END IF;
    IF NOT weir.recordable(new) THEN
        RETURN false;
    END IF;

    state := to_jsonb(new) || jsonb_build_object('compared', true, 'cause', offer.usage -> 'cause');
    IF (offered.tenant_key, offered.value, offered.at, offered.dimensions) = (new.tenant_key, new.value, new.at, new.dimensions) THEN
        UPDATE weir.waiting_usage SET usage = state WHERE id = offer.id;
    ELSE
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
        VALUES (offer.source, offer.meter, offer.reason, state, greatest(moment, offer.noted_at + interval '1 us'));
    END IF;
    IF old.key <> new.key THEN
        UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('key', new.key)
         WHERE usage ->> 'key' = old.key COLLATE "C" AND meter = old.meter AND usage ? 'compared';
    END IF;
    RETURN true;
END
$function$;
