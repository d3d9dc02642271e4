-- Lists what is wrong with the triggers of followed tables, from the catalog alone. The faults and their details are:
--
--   privileges   their role lacks these grants
--   misread      why they can't read what a SELECT reads
--   altered      these citext or virtual columns have changed since the settings were applied
--   owner        their role isn't this one, which owns the schema weir
--   superuser    their role is a superuser, and this owner of the table isn't
--   today_price  this meter looks up a price, and can't tell what one row has cost
--   zero_price   this meter multiplies by coalesce(a lookup, 0), so a missing price looks like a free one
--
-- weir.unseen_writes and weir.unfollowed_namesakes add theirs.
CREATE OR REPLACE FUNCTION weir.trigger_faults()
 RETURNS TABLE(source text, role text, fault text, detail text)
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
SELECT DISTINCT m.source, proowner::regrole::text, f.fault, f.detail COLLATE "C"
  FROM weir.followed_meters m
  JOIN pg_proc p ON p.oid = to_regproc('weir.table_' || m.source)
  JOIN pg_namespace n ON n.oid = pronamespace
 CROSS JOIN weir.named_objects(mapping ->> 'table')
  JOIN pg_class c ON (relnamespace, relname) = (namespace, object_name), LATERAL (
       SELECT 'privileges', string_agg(statement, ' ') COLLATE "C" FROM weir.missing_grants(m.source, proowner) statement
        UNION ALL
       SELECT 'misread', m.misread COLLATE "C"
        UNION ALL
       SELECT 'altered', string_agg(key, ', ')
         FROM jsonb_each(weir.special_columns(mapping)) today FULL JOIN jsonb_each(m.special) applied USING (key)
        WHERE today.value IS DISTINCT FROM applied.value AND (today.value IS NOT NULL OR applied.value <> '"citext"')
        UNION ALL
       SELECT 'owner', nspowner::regrole::text WHERE nspowner <> proowner
        UNION ALL
       SELECT 'superuser', relowner::regrole::text
         FROM pg_roles runs, pg_roles owns
        WHERE (runs.oid, owns.oid) = (nspowner, relowner) AND nspowner = proowner AND runs.rolsuper AND NOT owns.rolsuper
        UNION ALL
       SELECT fault, detail FROM weir.unseen_writes(c.oid)
        UNION ALL
       SELECT 'zero_price', m.meter
         FROM regexp_replace(mapping ->> 'value', '[[:space:]]', '', 'g') squeezed
        WHERE mapping ->> 'kind' IN ('sum', 'span')
          AND squeezed ~* '[*]coalesce[(][(]select.*[)],[0.]+[)]|coalesce[(][(]select.*[)],[0.]+[)][*]'
        UNION ALL
       SELECT 'today_price', m.meter
        WHERE weir.has_lookup(mapping ->> 'value')
          AND (mapping ->> 'kind' IN ('counters', 'period_counters', 'lifetime_counters')
               OR mapping ->> 'kind' = 'sum' AND NOT weir.has_primary_key(m))) f (fault, detail)
 WHERE f.detail IS NOT NULL
 UNION ALL
SELECT source, '', fault, detail FROM weir.unfollowed_namesakes()
 ORDER BY 1, 3, 4
$function$;
