-- The source under which weir.refund_event records the refunds of a source's events. A refund has its event's id.
CREATE OR REPLACE FUNCTION weir.refund_source(event_source text)
 RETURNS text
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT 'weir-refund/' || CASE WHEN octet_length(event_source) <= 240 THEN event_source
                              ELSE encode(sha256(convert_to(event_source, 'UTF8')), 'hex') END
$function$;
