-- +goose Up

-- weir usage attach adds a table of the application's as a source of usage: a view weir.source_NAME with the columns of
-- weir.usage, and a cursor of its own.
ALTER TABLE weir.cursors
    ADD COLUMN since pg_snapshot,                            -- rows of an attached table that it shows were there before, and don't count
    ADD CONSTRAINT cursors_source_is_a_lowercase_word CHECK (source ~ '^[a-z][a-z0-9_]{0,49}$'),
    ADD CONSTRAINT cursors_since_check CHECK ((since IS NULL) = (source = 'usage'));

-- A request is fulfilled once every source's cursor has passed the transaction that made it.
ALTER TABLE weir.flushes ADD COLUMN xact xid8 NOT NULL DEFAULT pg_current_xact_id();

-- +goose StatementBegin
-- Begins to count the rows of the view weir.source_NAME that are committed from now on. They are found by the
-- transaction that wrote them, so the view needs the columns of weir.usage, xact among them.
CREATE FUNCTION weir.attach_usage(source text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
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
        RAISE EXCEPTION 'weir.source_%: another table that was attached as % has been counted', source, source
            USING ERRCODE = 'duplicate_object', HINT = 'Attach this one under another name, so that their usage stays apart.';
    END IF;
    INSERT INTO weir.cursors (source, history, snapshot, since)
    SELECT attach_usage.source, s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || d.oid,
           pg_current_snapshot(), pg_current_snapshot()
      FROM pg_control_system() s, pg_database d
     WHERE d.datname = current_database();
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Ends the counting of an attached source. What is counted stays in weir.windows and is billed. While there are rows
-- that aren't counted it refuses, unless they are to be lost.
CREATE FUNCTION weir.detach_usage(source text, lose_uncounted boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    counted   pg_snapshot := (SELECT snapshot FROM weir.cursors c WHERE c.source = detach_usage.source AND c.since IS NOT NULL FOR UPDATE);
    uncounted boolean;
BEGIN
    IF counted IS NULL THEN
        RAISE EXCEPTION 'weir.detach_usage: no table is attached as %', source USING ERRCODE = 'undefined_object';
    ELSIF NOT lose_uncounted THEN
        EXECUTE format('SELECT EXISTS (SELECT FROM weir.%I WHERE xact >= $1) OR EXISTS (SELECT FROM weir.%I WHERE xact = ANY ($2))',
                       'source_' || source, 'source_' || source)
           INTO uncounted
          USING pg_snapshot_xmax(counted)::text::xid8, ARRAY(SELECT id::text::xid8 FROM pg_snapshot_xip(counted) id);
        IF uncounted THEN
            RAISE EXCEPTION 'weir.source_%: some rows aren''t counted yet', source
                USING ERRCODE = 'object_in_use', HINT = 'Relays with usage.meters count them. weir usage status says whether they do.';
        END IF;
    END IF;
    DELETE FROM weir.cursors c WHERE c.source = detach_usage.source;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM PUBLIC;
