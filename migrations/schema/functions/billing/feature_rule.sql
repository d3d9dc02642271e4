-- The rule by which a lane has sent a feature: that of the noted mapping. Without one it is a guess: the mapping that was
-- in use at the moment, or else the first that was stored. Only mappings that accept the version count, if one is given.
CREATE OR REPLACE FUNCTION weir.feature_rule(lane text, feature_name text, version text, noted bigint, moment timestamp with time zone)
 RETURNS TABLE(rule jsonb)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT coalesce(
       (SELECT m.rule FROM weir.mappings m
         WHERE (m.exporter, m.feature, m.id) = (lane, feature_name, noted) AND version = ANY (m.versions)),
       (SELECT m.rule FROM weir.mappings m
         WHERE (m.exporter, m.feature) = (lane, feature_name) AND (version = ANY (m.versions)) IS NOT FALSE
         ORDER BY CASE WHEN m.used_at <= moment THEN m.used_at WHEN m.stored_at <= moment THEN m.stored_at END DESC NULLS LAST,
                  m.stored_at, m.id
         LIMIT 1))
$function$;
