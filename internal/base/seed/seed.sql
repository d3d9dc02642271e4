DO $$
DECLARE
    here      text := (SELECT concat_ws('/', s.system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8), d.oid)
                         FROM pg_control_system() s, pg_database d
                        WHERE d.datname = current_database());
    guards    boolean := to_regclass('weir.views') IS NOT NULL;
    part      regclass;
    source    text;
    from_afar boolean;
BEGIN
    IF to_regclass('weir.home') IS NOT NULL THEN
        INSERT INTO weir.home (history, tables)
        SELECT here, string_agg(oid::text, ' ' ORDER BY relname COLLATE "C")
          FROM pg_class
         WHERE oid IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass, 'weir.operations'::regclass)
            ON CONFLICT DO NOTHING;
    END IF;
    IF to_regclass('weir.usage_memory') IS NOT NULL THEN
        INSERT INTO weir.usage_memory DEFAULT VALUES;
    END IF;
    IF to_regclass('weir.usage_memory_since') IS NOT NULL THEN
        PERFORM setval('weir.usage_memory_since', 1);
    END IF;
    IF to_regclass('weir.usage') IS NULL THEN
        RETURN;
    END IF;

    -- A partition that weir doesn't know is for the transactions of another server.
    INSERT INTO weir.usage_partitions (name) VALUES ('usage_default') ON CONFLICT DO NOTHING;
    FOR part IN SELECT c.oid
                  FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid
                 WHERE inhparent = 'weir.usage'::regclass AND relname NOT IN (SELECT name FROM weir.usage_partitions)
    LOOP
        EXECUTE format('ALTER TABLE weir.usage DETACH PARTITION %s; INSERT INTO weir.usage TABLE %1$s; DROP TABLE %1$s',
                       part);
    END LOOP;
    INSERT INTO weir.cursors (source, history) VALUES ('usage', here);

    IF guards THEN -- The triggers on the application's tables stay as they are.
        ALTER TABLE weir.subscriptions DISABLE TRIGGER note_view;
    END IF;
    FOR source IN SELECT relname
                    FROM pg_class
                   WHERE relnamespace = 'weir'::regnamespace AND relkind = 'v' AND relname ~ '^(source|subscription)_'
    LOOP
        EXECUTE format('SELECT EXISTS (SELECT FROM weir.%I
                                        WHERE xact > ''0'' AND xact >= pg_snapshot_xmax(pg_current_snapshot()))', source)
           INTO from_afar;
        IF from_afar THEN
            RAISE EXCEPTION 'the table behind weir.% has rows from another server, which would be billed again: '
                            'remove them, or set their column of type xid8 to ''0''', source
                USING ERRCODE = 'object_not_in_prerequisite_state';
        ELSIF starts_with(source, 'source_') THEN
            INSERT INTO weir.cursors (source, history, snapshot, since)
            VALUES (substr(source, 8), here, pg_current_snapshot(), pg_current_snapshot());
        ELSE
            INSERT INTO weir.subscriptions (name, snapshot) VALUES (substr(source, 14), pg_current_snapshot());
        END IF;
    END LOOP;
    IF guards THEN
        ALTER TABLE weir.subscriptions ENABLE TRIGGER note_view;
        UPDATE weir.views v
           SET (guarded, final) = (SELECT bool_or(true), min(job) FILTER (WHERE job = 'begun') FROM weir.guards(v.view));
        UPDATE weir.views SET final = weir.final_of(view); -- it reads the condition if final isn't NULL
    END IF;
END
$$
