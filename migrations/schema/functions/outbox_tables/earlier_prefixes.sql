-- Returns the values that weir.reference_prefix has had for an entry's table under other key_versions. If no stored entry
-- has kept them, it assumes the versions from 1 on, at most 20, each with and without the database's label.
CREATE OR REPLACE FUNCTION weir.earlier_prefixes(entry weir.outbox_tables)
 RETURNS text[]
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT coalesce(
    (SELECT array_remove(array_agg(DISTINCT prefix), weir.reference_prefix(entry))
       FROM weir.outbox_tables t, unnest(t.earlier_prefixes || weir.reference_prefix(t)) prefix
      WHERE t.relation = entry.relation AND t.earlier_prefixes IS NOT NULL),
    (SELECT array_agg(DISTINCT concat(origin || '/', entry.relation, '@' || nullif(version, 1), ':'))
       FROM generate_series(1, least(coalesce((entry.settings ->> 'key_version')::bigint, 1) - 1, 20)) version,
            unnest(ARRAY[entry.origin, NULL]) origin),
    '{}')
$function$;
