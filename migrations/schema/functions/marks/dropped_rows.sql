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
