-- Returns the condition under which a view may leave out weir_row, a row of its table, although no filter means to: an inner
-- join finds no partner for it, or a comparison with the clock will let it pass later. NULL if the view has neither.
-- It reads the table's own filters and the joins from a plan that has only scans and hashes.
CREATE OR REPLACE FUNCTION weir.dropping(view regclass, relation regclass)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
 SET enable_seqscan TO 'on'
 SET enable_indexscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET enable_hashjoin TO 'on'
 SET enable_mergejoin TO 'off'
 SET enable_nestloop TO 'off'
AS $function$
DECLARE
    clock CONSTANT text := '\m(now|(clock|statement|transaction)_timestamp)\(\)|\m(CURRENT_TIMESTAMP|CURRENT_DATE|LOCALTIMESTAMP)\M(\(\d\))?';
    query CONSTANT text := weir.view_over(view, relation, format('SELECT * FROM jsonb_populate_recordset(NULL::%s, ''[]'') weir_row', relation));
    plan  jsonb;
    own   text;
    later text;
    joins text;
BEGIN
    IF query !~ clock AND query !~ '\n     JOIN ' THEN -- a join in a subquery belongs to a filter or a lookup
        RETURN NULL;
    END IF;
    EXECUTE format('EXPLAIN (VERBOSE, FORMAT JSON) SELECT FROM (%s) v WHERE %s', query,
                   CASE WHEN starts_with(view::text, 'weir.subscription_') AND query ~ ('WHEN [^\n]*(' || clock || ')[^\n]* THEN') THEN 'payload IS NOT NULL' ELSE 'true' END) INTO plan;
    plan := regexp_replace(plan::text, '\mweir_row_\d+', 'weir_row', 'g'); -- of each branch of a UNION
    SELECT string_agg(coalesce(n ->> 'Filter', 'true'), ' OR ') INTO own FROM jsonb_path_query(plan, 'strict $.** ? (@."Alias" == "weir_row")') n;
    SELECT string_agg(concat_ws(' AND ', n ->> 'Hash Cond', n ->> 'Merge Cond', n ->> 'Join Filter'), ' AND ') INTO joins
      FROM jsonb_path_query(plan, 'strict $.** ? (@."Join Type" == "Inner")') n
     WHERE query ~ '\n     JOIN ' AND n ?| '{Hash Cond,Merge Cond,Join Filter}';
    later := regexp_replace(own, clock, '(\& + interval ''1000 years'')', 'g');
    RETURN CASE WHEN later <> own OR joins IS NOT NULL THEN format('CASE WHEN %s THEN %s ELSE %s END', own,
           (SELECT CASE WHEN joins IS NULL THEN 'false' ELSE format('NOT EXISTS (SELECT FROM %s WHERE %s)',
                        string_agg(format('%I.%I %I', n ->> 'Schema', n ->> 'Relation Name', n ->> 'Alias'), ', '), joins) END
              FROM jsonb_path_query(plan, 'strict $.** ? (exists(@."Relation Name"))') n
             WHERE strpos(joins, quote_ident(n ->> 'Alias') || '.') > 0), later) END;
END
$function$;
