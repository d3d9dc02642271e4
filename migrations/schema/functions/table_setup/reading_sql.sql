-- Returns the SQL of one meter's weir.reading of a row, for weir.readings_sql.
-- A line ends after each piece of the settings, which may end in a comment.
CREATE OR REPLACE FUNCTION weir.reading_sql(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    sql      jsonb := weir.mapping_sql(m);
    kind     text := m.mapping ->> 'kind';
    value    text := weir.value_sql(m);
    filter   text := format(E'(%s\n)', sql ->> 'where');
    lookup   text := 'NULL';
    excluded text := 'false';
    paused   text := 'false';
    unpriced text := 'false';
BEGIN
    IF kind IN ('sum', 'count', 'span') AND weir.has_lookup(m.mapping ->> 'value') THEN
        unpriced := format('CASE WHEN %s THEN %s IS NULL ELSE false END', filter, value);
    END IF;
    IF kind LIKE '%counters' THEN
        paused := filter || ' IS NOT TRUE';
    ELSIF kind IN ('sum', 'count') THEN -- a column that isn't filled yet gives 0, which differs from a refund
        value := format('CASE coalesce((true AND %s)::int, 2) WHEN 1 THEN coalesce(%s, 0) WHEN 2 THEN 0 END', filter, value);
    ELSE
        value := format('CASE WHEN %s THEN %s END', filter, value);
    END IF;

    IF weir.varies(m.mapping) THEN
        excluded := format('(%s) IS FALSE', weir.own_filter(sql ->> 'where'));
    END IF;
    IF weir.has_lookup(m.mapping ->> 'tenant') THEN
        SELECT format('jsonb_build_object(%s)', string_agg(format( -- only a document has texts to remove, which is slow
                      $$%L, CASE WHEN jsonb_typeof(to_jsonb(%1$I)) IN ('object', 'array') THEN weir.named_texts(to_jsonb(%1$I), %1$L, %2$L, 7)
                                 ELSE to_jsonb(%1$I) END$$, name, sql ->> 'tenant'), ', '))
          INTO lookup
          FROM jsonb_object_keys(m.columns) name
         WHERE sql ->> 'tenant' ~* format('\m%s\M', regexp_replace(name, '\W', '.+', 'g'));
        IF kind <> 'span' THEN
            lookup := format('CASE WHEN weir_tenant IS NULL THEN %s END', lookup);
        END IF;
    END IF;

    RETURN format('ROW(%s)::weir.reading', array_to_string(ARRAY[
        quote_literal(m.meter),
        quote_literal(kind),
        quote_nullable(m.began),
        'weir_tenant',
        value,
        format(E'(%s\n)::timestamptz', sql ->> 'at'),
        sql ->> 'until',
        format(E'(%s\n)::jsonb', sql ->> 'dimensions'),
        format(E'(%s\n)', coalesce(sql ->> 'key', m.row_key)),
        'NULL', -- reason
        lookup,
        excluded,
        paused,
        unpriced,
        format(E'(%s\n)::timestamptz', coalesce(sql ->> 'period_start', 'NULL')),
        format(E'(%s\n)::timestamptz', coalesce(sql ->> 'period_end', 'NULL')),
        'NULL', -- cause
        'NULL'  -- inserted
    ], ', '));
END
$function$;
