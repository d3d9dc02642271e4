-- Lists the undecided notes in weir.escaped_rows whose writes leave no usage of an attached table unbilled:
--
--   - the view shows the same usage before and after the write, or none;
--   - the write only sets columns to NULL, and adds no quantity. That is like deleting a counted row;
--   - the changed row is older than the source.
--
-- A note that can't be judged isn't listed, so it is reported. The limit keeps a huge UPDATE from stalling the passes.
CREATE OR REPLACE FUNCTION weir.harmless_notes(view text)
 RETURNS SETOF bigint
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
AS $function$
DECLARE
    unused CONSTANT xid8 := '9223372036854775807';
    source regclass := to_regclass(format('weir.%I', view));
    behind record;
    joins  boolean; -- the view may hide a row only because its partner is gone
    shown  text;
BEGIN
    IF NOT starts_with(view, 'source_')
       OR NOT EXISTS (SELECT FROM weir.escaped_rows e WHERE e.view = harmless_notes.view AND NOT certain) THEN
        RETURN;
    END IF;
    RETURN QUERY
    SELECT id FROM weir.escaped_rows e JOIN weir.cursors c ON 'source_' || c.source = e.view
     WHERE e.view = harmless_notes.view AND NOT certain AND what = 'changed'
       AND mark > '2' AND was ->> 'weir_xact' = mark::text AND pg_visible_in_snapshot(mark, c.since);

    SELECT id, columns, count(*) OVER () AS tables INTO behind FROM weir.tables_behind(view, 'weir_xact') WHERE top;
    IF behind.tables IS DISTINCT FROM 1 OR EXISTS ( -- a note has no value for a virtual column
       SELECT FROM pg_attribute WHERE attrelid = behind.id AND attname = ANY (behind.columns) AND attgenerated = 'v') THEN
        RETURN;
    END IF;
    joins := EXISTS (SELECT FROM pg_rewrite w
                       JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = w.oid
                      WHERE w.ev_class = source AND d.refclassid IN ('pg_class'::regclass, 'pg_proc'::regclass)
                        AND d.refobjid NOT IN (source, behind.id));
    shown := weir.view_over(source, behind.id, format(
        'TABLE %1$s UNION ALL SELECT * FROM jsonb_populate_record(ROW((NULL::%1$s).*)::%1$s, weir_version.saved || %2$L)',
        behind.id, jsonb_build_object('weir_xact', unused::text)));
    RETURN QUERY EXECUTE format($q$
        SELECT e.id
          FROM (SELECT id, data, was,
                       was IS NOT NULL AND NOT EXISTS (
                       SELECT FROM unnest($2) c WHERE data -> c NOT IN ('null', was -> c)) AS erased
                  FROM weir.escaped_rows
                 WHERE view = $1 AND NOT certain AND data ?& $2
                   AND CASE what WHEN 'changed' THEN data -> 'weir_xact' = was -> 'weir_xact'
                                 ELSE what IN ('copied', 'deleted') AND was IS NULL AND NOT $3 END
                 LIMIT 20000) e
         WHERE NOT EXISTS (
               SELECT FROM (VALUES (e.data, 1), (e.was, -1)) weir_version (saved, sign), LATERAL (%s) u
                WHERE weir_version.saved IS NOT NULL AND u.xact = %L AND NOT (e.erased AND u.value IS NULL)
                GROUP BY u.meter, u.value, u.at,
                         CASE WHEN NOT e.erased THEN jsonb_build_array(u.tenant_key, u.dimensions, u.key) END
               HAVING sum(weir_version.sign) > 0 OR sum(weir_version.sign) < 0 AND NOT e.erased)$q$, shown, unused)
     USING view, behind.columns::text[], joins;
EXCEPTION WHEN OTHERS THEN -- a view may raise any error
    RETURN;
END
$function$;
