-- Eight bytes by which an exact repeat of a packed item is recognised without reading the pack's payloads. Equal payloads
-- can have different digests, as 1.5 and 1.50 do. It isn't jsonb's own hash, in which anybody can make payloads collide.
CREATE OR REPLACE FUNCTION weir.payload_digest(payload jsonb)
 RETURNS bytea
 LANGUAGE sql
 STABLE PARALLEL SAFE
AS $function$
SELECT substr(sha256(convert_to(payload::text, 'UTF8')), 1, 8)
$function$;
