-- Says why a followed meter can't be compared with its table, or returns NULL. The first three last; the others have
-- a problem of their own in weir doctor.
CREATE OR REPLACE FUNCTION weir.comparison_obstacle(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF m.mapping ->> 'kind' LIKE '%counters' THEN
        RETURN 'counters';
    ELSIF m.mapping ->> 'kind' NOT IN ('sum', 'count', 'span') THEN
        RETURN 'aggregate';
    ELSIF NOT weir.has_primary_key(m) THEN
        RETURN 'no_key';
    ELSIF EXISTS (SELECT FROM weir.named_objects(m.mapping ->> 'table')
                    JOIN pg_class c ON (relnamespace, relname) = (namespace, object_name), weir.unseen_writes(c.oid)
                   WHERE fault IN ('inherited', 'partition')) THEN
        RETURN 'shared_rows'; -- the repair bills or offers those rows too, perhaps under another entry's name
    ELSIF m.unread IS NOT NULL OR m.admitted IS NOT NULL OR NOT weir.is_followed(m) THEN
        RETURN 'unrecorded';
    ELSIF EXISTS (SELECT FROM weir.waiting_usage WHERE columns IS NOT NULL AND (source, meter) = (m.source, m.meter)) THEN
        RETURN 'unread_rows'; -- nobody knows their keys
    ELSIF EXISTS (SELECT FROM weir.cursors k WHERE source = 'usage' AND k.copied) THEN
        RETURN 'copy'; -- its transaction ids mean nothing here
    END IF;
    RETURN NULL;
END
$function$;
