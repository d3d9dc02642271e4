-- Returns a query for an array of weir.compared_rows: the rows of a followed table that meet a condition.
-- Its parameters are the pass and the earliest time. Unlike a trigger's reading, it tells NULL from 0.
CREATE OR REPLACE FUNCTION weir.comparison_sql(m weir.followed_meters, condition text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    sql       jsonb := weir.mapping_sql(m);
    json_path text := $$(?:\s*[-#]>>?\s*(?:'[^']*'|\d+))*$$;
    recent_by text := sql ->> 'at';
    seen_at   text := 'NULL';
    inputs    text;
    numbers   text;
    filled    text;
    json_keys text;
    number_keys_path constant text := -- goes three levels deep
        'strict $.**{0 to 2} ? (@.type() == "object").keyvalue() ? (@.value.type() == "number" && @.value > 0).key';
BEGIN
    IF m.mapping ->> 'kind' = 'span' THEN
        recent_by := sql ->> 'until';
        seen_at := format('(SELECT s.seen_at FROM weir.spans s WHERE s.meter = %L AND s.key = r.key COLLATE "C")', m.meter);
    END IF;
    IF weir.has_lookup(m.mapping ->> 'value') THEN -- the inputs are the columns that it names, or their parts in JSON
        SELECT string_agg(DISTINCT format($$CASE coalesce((%I%s)::text, 'null') WHEN 'null' THEN 'n' WHEN '0' THEN 'z' ELSE 'x' END$$,
                                          attname, CASE WHEN atttypid IN ('json'::regtype, 'jsonb'::regtype) THEN path[1] END), ' || ')
          INTO inputs
          FROM pg_attribute,
               regexp_matches(sql ->> 'value', format('\m%s\M"?(%s)', regexp_replace(attname, '\W', '.', 'g'), json_path), 'gi') path
         WHERE attrelid = (m.mapping ->> 'table')::regclass AND m.columns ? attname;
    END IF;
    -- An unread column that only copies one of the value's, as after a backfill, counts as empty.
    SELECT string_agg(', ' || quote_ident(name), '') INTO numbers FROM weir.quantity_columns(m) WHERE is_number AND is_read;
    SELECT string_agg(format('CASE WHEN %s THEN %s ELSE 0 END',
                             CASE WHEN NOT is_number THEN format('%I IS NOT NULL', name)
                                  WHEN is_read OR was_read THEN format('%I <> 0', name)
                                  ELSE format('(coalesce(%I, 0) IN (0%s)) IS NOT TRUE', name, numbers) END, flag), ' | ')
      INTO filled
      FROM weir.quantity_columns(m)
     WHERE m.mapping ->> 'kind' = 'sum';
    SELECT string_agg(format($keys$(SELECT coalesce(bit_or(1::bigint << (hashtext(weir_key::text) & 63)), 0)
                                      FROM jsonb_path_query(%I::jsonb, %L) weir_key)$keys$, name, number_keys_path), ' | ')
      INTO json_keys
      FROM weir.quantity_columns(m)
     WHERE m.mapping ->> 'kind' = 'sum' AND is_read AND NOT is_number;
    IF json_keys IS NOT NULL THEN -- like the value, it reads no document outside the filter
        json_keys := format(E'CASE WHEN (%s\n) THEN %s END', sql ->> 'where', json_keys);
    END IF;
    -- A line ends after each piece of the settings, which may end in a comment.
    RETURN format($query$
        SELECT array_agg(ROW($1, at, until, %1$s, inside, excluded, key, tenant_key, dimensions, value, inputs,
                             written_by, filled, number_keys)::weir.compared_rows)
          FROM (SELECT (%2$s
                       )::timestamptz AS at, (%3$s
                       )::timestamptz AS until, (%4$s
                       ) IS TRUE AS inside, (%5$s) IS FALSE AS excluded, %6$s AS key, (%7$s
                       )::text AS tenant_key, (%8$s
                       )::jsonb AS dimensions, CASE WHEN (%4$s
                       ) THEN (%9$s
                       )::numeric END AS value, %10$s AS inputs, xmin AS written_by, (%15$s)::bigint AS filled,
                       (%16$s)::bigint AS number_keys
                  FROM %11$s %12$I
                 WHERE %13$s AND (%14$s
                       )::timestamptz >= $2) r$query$,
        seen_at, sql ->> 'at', sql ->> 'until', sql ->> 'where', weir.own_filter(sql ->> 'where'), m.row_key,
        sql ->> 'tenant', sql ->> 'dimensions', sql ->> 'value', coalesce(inputs, quote_literal('')),
        m.mapping ->> 'table', (parse_ident(m.mapping ->> 'table'))[2], condition, recent_by, coalesce(filled, '0'),
        coalesce(json_keys, '0'));
END
$function$;
