-- Begins to count the rows of the view weir.source_NAME that are committed from now on. They are found by the
-- transaction that wrote them, so the view needs the columns of weir.usage, xact among them.
CREATE OR REPLACE FUNCTION weir.attach_usage(source text)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    view  regclass := to_regclass('weir.source_' || source);
    wrong text;
BEGIN
    SELECT string_agg(format('%s has to be %s', n.name, n.type), ', ') INTO wrong
      FROM (VALUES ('tenant_key', 'text'), ('meter', 'text'), ('value', 'numeric'), ('at', 'timestamp with time zone'), ('dimensions', 'jsonb'),
                   ('key', 'text'), ('xact', 'xid8')) n (name, type)
     WHERE NOT EXISTS (SELECT FROM pg_attribute a
                        WHERE a.attrelid = view AND a.attname = n.name AND NOT a.attisdropped AND format_type(a.atttypid, NULL) = n.type);
    IF wrong IS NOT NULL THEN
        RAISE EXCEPTION 'weir.source_%: %', source, coalesce(wrong, 'there is no such view') USING ERRCODE = 'invalid_table_definition';
    ELSIF EXISTS (SELECT FROM weir.windows w WHERE w.source = attach_usage.source)
       OR EXISTS (SELECT FROM weir.strays s WHERE s.source = attach_usage.source) THEN
        RAISE EXCEPTION 'weir.source_%: weir has already counted usage of another table under the name %', source, source
            USING ERRCODE = 'duplicate_object', HINT = 'Attach this one under another name, so that their usage stays apart.';
    END IF;
    PERFORM weir.close_view('source_' || source);
    INSERT INTO weir.cursors (source, history, snapshot, since)
    SELECT attach_usage.source, s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || d.oid,
           pg_current_snapshot(), pg_current_snapshot()
      FROM pg_control_system() s, pg_database d
     WHERE d.datname = current_database();
END
$function$;
