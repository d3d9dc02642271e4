-- Returns the meters of a table by which an unchanged row may read otherwise than it was billed: the settings have
-- changed, or they look up a price or a plan. weir.catch_up sees to the spans that it has yet to read.
CREATE OR REPLACE FUNCTION weir.drifting_meters(source text)
 RETURNS text[]
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN ARRAY(
        SELECT meter
          FROM weir.followed_meters m
         WHERE m.source = drifting_meters.source
           AND (remapped_at IS NOT NULL OR weir.varies(mapping) AND (unread IS NULL OR mapping ->> 'kind' <> 'span')));
END
$function$;
