-- Lists what weir.configure would end or replace. A row with a source stands for a meter that it would remove.
CREATE OR REPLACE FUNCTION weir.to_confirm(settings jsonb)
 RETURNS TABLE(change text, source text, meter text)
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_column
BEGIN
    -- An entry's name is part of its rows' keys.
    SELECT format('usage.tables.%s is the entry %s under a new name, so weir could no longer refund the rows that it billed '
                  'under the old name: call it %2$s again, and give it "table: %s"',
                  key, source, value -> meter ->> 'table') INTO change
      FROM weir.followed_meters JOIN pg_trigger ON tgfoid = to_regproc('weir.table_' || source), jsonb_each(settings -> 'tables')
     WHERE NOT settings -> 'tables' ? source AND key NOT IN (SELECT source FROM weir.followed_meters)
       AND tgrelid = to_regclass(value -> meter ->> 'table');
    IF FOUND THEN
        RAISE EXCEPTION '%', change;
    END IF;
    RETURN QUERY
    SELECT format('Stop billing %s from %s. If a billed row is lowered later, weir won''t refund it.',
                  meter, mapping ->> 'table'), source, meter
      FROM weir.followed_meters
     WHERE settings ? 'tables'
       AND regexp_replace(settings #>> ARRAY['tables', source, meter, 'kind'], '.*counters', 'counters')
           IS DISTINCT FROM regexp_replace(mapping ->> 'kind', '.*counters', 'counters')
     UNION
    SELECT format('Convert the attachment %s: bill the rows that weir hasn''t counted yet or has missed (weir.escaped_rows), '
                  'and drop its view and %s.weir_xact.',
                  substr(view, 8), t #>> '{}'), NULL, NULL
      FROM weir.views, jsonb_path_query(settings, '$.tables.*.*.table') t
     WHERE mark = 'weir_xact' AND to_regclass(t #>> '{}') = ANY (tables)
     UNION
    SELECT 'Replace the view public.weir_customers with usage.customers_query. The view says:'
           || regexp_replace(definition, '[[:space:]]+', ' ', 'g'), NULL, NULL
      FROM pg_views
     WHERE (schemaname, viewname) = ('public', 'weir_customers') AND settings ->> 'customers' !~ 'weir_customers'
     ORDER BY 1;
END
$function$;
