-- +goose Up

DROP FUNCTION weir.lenient_view, weir.dropped_rows, weir.hidden_rows, weir.sharers, weir.close_partition;

CREATE TRIGGER note_release AFTER DELETE ON weir.escaped_rows FOR EACH ROW WHEN (old.what = 'dropped')
        EXECUTE FUNCTION weir.note_release();

-- +goose Down

DROP TRIGGER note_release ON weir.escaped_rows;

-- +goose StatementBegin
-- Returns the query of a view, changed so that it drops no row for one cause, also in the views whose marks it passes on.
-- NULL if that changes nothing. The causes:
--
--   partner  an inner join with a table or view. A join in a subquery belongs to a filter or a lookup, and stays
--   time     a comparison of the clock with one of the columns, which are those of the table with the mark
CREATE OR REPLACE FUNCTION weir.lenient_view(view regclass, cause text, columns name[])
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
 SET jit TO 'off'
AS $function$
DECLARE
    clock    CONSTANT text := '\m(now|(clock|statement|transaction)_timestamp)\(\)|\m(CURRENT_TIMESTAMP|CURRENT_DATE|LOCALTIMESTAMP)\M(\(\d\))?';
    original CONSTANT text := rtrim(pg_get_viewdef(view), ';');
    query    text := original;
    used     record;
    shadow   text;
    shadows  text;
BEGIN
    IF cause = 'partner' THEN -- the condition on the mark leaves of a full join only the side that has the mark
        query := regexp_replace(query, '\n     JOIN (?=\w+\.|"[^"]*"\.)', E'\n     FULL JOIN ', 'g');
    ELSIF query ~ clock THEN
        SELECT string_agg(CASE WHEN term ~ ' ([<>]=?|=) ' AND regexp_split_to_array(term, '[^\w$]+') && columns::text[]
                               THEN regexp_replace(term, clock, '(\& + interval ''1000 years'')', 'g') ELSE term END, '' ORDER BY n)
          INTO query
          FROM regexp_split_to_table(query, '(?= AND | OR | THEN |\n)') WITH ORDINALITY terms (term, n);
    END IF;
    FOR used IN SELECT DISTINCT c.oid::regclass AS id, quote_ident(c.relname) AS name
                  FROM pg_depend d
                  JOIN LATERAL (SELECT * FROM pg_class WHERE oid = d.refobjid OFFSET 0) c ON c.relkind = 'v' AND c.oid <> view
                  JOIN LATERAL (SELECT * FROM pg_attribute WHERE attrelid = c.oid OFFSET 0) a ON a.atttypid = 'xid8'::regtype
                 WHERE d.classid = 'pg_rewrite'::regclass AND d.refclassid = 'pg_class'::regclass
                   AND d.objid = (SELECT oid FROM pg_rewrite WHERE ev_class = view AND rulename = '_RETURN') LOOP
        shadow := weir.lenient_view(used.id, cause, columns);
        CONTINUE WHEN shadow IS NULL;
        shadows := concat_ws(', ', shadows, format('%s AS NOT MATERIALIZED (%s)', used.name, shadow));
        -- Without its schema, the name means the WITH query.
        query := regexp_replace(query, '((?:FROM|JOIN|,\n) +\(*)' || regexp_replace(used.id::text, '\W', '\\\&', 'g') || '(?=[\s),]|$)',
                                '\1' || replace(used.name, '\', '\\'), 'g');
    END LOOP;
    RETURN CASE WHEN query <> original THEN concat('WITH ' || shadows, ' SELECT * FROM (', query, ') v') END;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Says why a view doesn't show some rows between two positions of its cursor, and after a colon what to do. That is
-- NULL unless the rows only lack a partner or aren't due yet: what a filter leaves out for good is meant.
CREATE OR REPLACE FUNCTION weir.dropped_rows(view text, counted pg_snapshot, goal pg_snapshot)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
AS $function$
DECLARE
    source  regclass := to_regclass(format('weir.%I', view));
    columns name[] := (SELECT v.columns FROM weir.views v WHERE v.view = dropped_rows.view);
    cause   text;
    lenient text;
    dropped bigint;
BEGIN
    IF source IS NULL OR columns IS NULL THEN
        RETURN NULL;
    END IF;
    FOREACH cause IN ARRAY '{partner,time}'::text[] LOOP
        BEGIN
            lenient := weir.lenient_view(source, cause, columns);
            CONTINUE WHEN lenient IS NULL;
            EXECUTE format('SELECT (SELECT count(%1$s) FROM (%2$s) v WHERE %4$s) - (SELECT count(%1$s) FROM %3$s WHERE %4$s)',
                           CASE WHEN cause = 'time' AND starts_with(view, 'subscription_') THEN 'payload' ELSE '*' END, lenient, source,
                           weir.uncounted('xact', counted) || ' AND xact < pg_snapshot_xmax($1) AND pg_visible_in_snapshot(xact, $1)')
               INTO dropped USING goal;
        EXCEPTION WHEN OTHERS THEN -- a view may raise any error, and one row's must not stop the others
            CONTINUE;
        END;
        IF dropped > 0 AND cause = 'partner' THEN
            RETURN format('an inner join in %s finds no partner for some new rows, so all rows wait: add the partners, or write LEFT JOIN, '
                          'and leave out with WHERE what you mean to skip', source);
        ELSIF dropped > 0 THEN
            RETURN format('%s hides some new rows until a later time, but weir reads a row once, so all rows wait: compare with the row''s own time '
                          'instead of the clock; to send something later, see docs/relay/own-outbox.md', source);
        END IF;
    END LOOP;
    RETURN NULL;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- The problem of weir.hindrance.
CREATE OR REPLACE FUNCTION weir.hidden_rows(view text, counted pg_snapshot)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT problem FROM weir.hindrance(view, counted)
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Lists the other sources that read the marks of a source's tables. A new mark counts a row for all of them.
CREATE OR REPLACE FUNCTION weir.sharers(view text)
 RETURNS SETOF text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
SELECT substr(v.view, 8)
  FROM weir.views v
 WHERE starts_with(sharers.view, 'source_') AND starts_with(v.view, 'source_') AND v.view <> sharers.view
   AND v.tables || ARRAY(SELECT id FROM weir.tables_behind(v.view, v.mark)) && ARRAY(SELECT id FROM weir.tables_behind(sharers.view, v.mark))
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Revokes what default privileges have granted on a partition: rows are read and written through weir.usage.
CREATE OR REPLACE FUNCTION weir.close_partition(part text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    EXECUTE format('ALTER TABLE weir.%I REPLICA IDENTITY FULL', part);
    EXECUTE concat((SELECT (weir.exposure(oid, defaults => true)).fix FROM pg_class
                     WHERE oid = format('weir.%I', part)::regclass AND relacl IS NOT NULL));
END
$function$;
-- +goose StatementEnd

REVOKE ALL ON FUNCTION weir.lenient_view, weir.dropped_rows, weir.hidden_rows, weir.sharers, weir.close_partition FROM PUBLIC;
