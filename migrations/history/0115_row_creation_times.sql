ALTER TABLE weir.outbox_tables ADD COLUMN IF NOT EXISTS earlier_prefixes text[];
ALTER TABLE weir.outbox_tables ADD COLUMN IF NOT EXISTS configured_at timestamp with time zone NOT NULL DEFAULT now();
ALTER TABLE weir.outbox ADD COLUMN IF NOT EXISTS row_created_at timestamp with time zone;
ALTER TABLE weir.removed_items ADD COLUMN IF NOT EXISTS row_created_at timestamp with time zone;

-- weir:after-objects

-- This step has its own copy of each function that it calls, as the function was in version 115.
CREATE FUNCTION weir.reference_prefix_v115(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RETURN concat(entry.origin || '/', entry.relation, '@' || (entry.settings ->> 'key_version'), ':');
END
$function$;

CREATE FUNCTION weir.earlier_prefixes_v115(entry weir.outbox_tables)
 RETURNS text[]
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT coalesce(
    (SELECT array_remove(array_agg(DISTINCT prefix), weir.reference_prefix_v115(entry))
       FROM weir.outbox_tables t, unnest(t.earlier_prefixes || weir.reference_prefix_v115(t)) prefix
      WHERE t.relation = entry.relation AND t.earlier_prefixes IS NOT NULL),
    (SELECT array_agg(DISTINCT concat(origin || '/', entry.relation, '@' || nullif(version, 1), ':'))
       FROM generate_series(1, least(coalesce((entry.settings ->> 'key_version')::bigint, 1) - 1, 20)) version,
            unnest(ARRAY[entry.origin, NULL]) origin),
    '{}')
$function$;

UPDATE weir.outbox_tables t SET earlier_prefixes = weir.earlier_prefixes_v115(t), moved_keys = moved_keys - 'payload' - 'file';

DROP FUNCTION weir.reference_prefix_v115, weir.earlier_prefixes_v115;
