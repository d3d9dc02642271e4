-- +goose Up

-- +goose StatementBegin
-- Returns the query for the next $1 pending rows of an outbox table, without those of the lines $2. Its result has an
-- array for each column. Rows that order_by can't tell apart come in the order of their inserts, which cmin knows until
-- somebody writes to the row. So those with the keys $3 come first.
--
-- way is search; careful, a search in which a key or order_key that fails is NULL; or announced, which reads only the rows
-- whose primary keys are in $4, one column after the other. With the way drafts, the query only says whether one of those
-- rows is a draft. With keys, it is a search that returns only the rows' primary keys.
-- The argument careful comes from a move of release 0.7.0 that has waited for the schema's upgrade.
--
-- The inner query sorts by order_by alone, so that an index serves it whatever the table's statistics say.
CREATE OR REPLACE FUNCTION weir.page_sql(entry weir.outbox_tables, way text DEFAULT NULL::text, careful boolean DEFAULT NULL::boolean)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    key       text := format(E'(%s\n)::text', entry.key);
    order_key text := format(E'(%s\n)::text', entry.settings ->> 'order_key');
    pending   text := entry.settings ->> 'pending';
    order_by  text := entry.settings ->> 'order_by';
    line      text;
    columns   text;
    results   text := 'count(*)::int AS rows, array_agg(weir_table) AS tables, array_agg(weir_place) AS places,
               array_agg(weir_version) AS versions, array_agg(weir_key) AS keys, array_agg(weir_line) AS lines';
BEGIN
    IF careful IS NOT NULL THEN -- its relay takes this for a busy table, and moves again
        RAISE EXCEPTION 'the schema was upgraded during this move' USING ERRCODE = 'lock_not_available';
    ELSIF way IN ('announced', 'drafts') THEN
        -- Each key gets its own look-up. A join would scan the whole index whenever ANALYZE has found the table empty.
        -- CASE and tableoid hide all other ways from the planner. Partitions share values of ctid, so the key is checked again.
        SELECT format($where$ctid = ANY (ARRAY(SELECT weir_found.ctid
                                                 FROM %3$s, LATERAL (SELECT ctid FROM %4$s WHERE (%1$s) = (%2$s) OFFSET 0) weir_found))
                             AND CASE WHEN (%1$s) IN (SELECT %2$s FROM %3$s) AND (%5$s
                                      ) THEN true END$where$,
                      string_agg(quote_ident(k.name), ', '), string_agg(format('($4)[weir_at + %s]::%s', k.number, k.type), ', '),
                      format('generate_series(0, cardinality($4) - 1, %s) weir_at', count(*)), entry.relation,
                      CASE way WHEN 'drafts' THEN weir.draft_sql(entry) ELSE pending END)
          INTO pending
          FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
        IF way = 'drafts' THEN
            RETURN format('SELECT count(*) > 0 FROM %s WHERE %s', entry.relation, pending);
        END IF;
        order_by := 'tableoid = 0, ' || order_by;
    ELSIF way = 'keys' THEN
        SELECT format(' ARRAY[%s] AS weir_columns,', string_agg(format('%I::text COLLATE "C"', k.name), ', '))
          INTO columns
          FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
        results := 'array_agg(weir_columns)';
    ELSIF way = 'careful' THEN
        key := format('weir.text_or_null(%L, %s.*)', key, entry.relation);
        order_key := format('weir.text_or_null(%L, %s.*)', order_key, entry.relation);
    END IF;
    key := format('coalesce(%s, ctid::text) COLLATE "C"', key);
    line := format($$left(coalesce('order_key ' || %s COLLATE "C", 'row ' || %s), 300)$$, order_key, key);
    RETURN format($sql$
        SELECT %6$s
          FROM (SELECT *
                  FROM (SELECT tableoid AS weir_table, ctid AS weir_place, xmin AS weir_version, cmin AS weir_command,
                               %4$s AS weir_key, %5$s AS weir_line,%7$s
                               rank() OVER (ORDER BY %3$s
                               ) AS weir_rank
                          FROM %1$s
                         WHERE (%2$s
                               ) AND (cardinality($2) = 0 OR %5$s NOT IN (SELECT unnest($2)))
                         ORDER BY %3$s
                         FETCH FIRST ($1) ROWS WITH TIES) first_rows
                 ORDER BY weir_rank, array_position($3, weir_key), weir_command::text::bigint, weir_place
                 LIMIT $1) page$sql$,
        entry.relation, pending, order_by, key, line, results, columns);
END
$function$;
-- +goose StatementEnd

SELECT weir.create_move_functions();
