-- Empties weir's tables, except those that describe the installation and its settings.
DO $$
DECLARE
    relation regclass;
    filled   regclass[];
    has      boolean;
BEGIN
    DELETE FROM weir.cutovers WHERE isfinite(at) OR tenant_key <> '';
    DELETE FROM weir.usage_partitions WHERE newest IS NOT NULL;
    UPDATE weir.usage_partitions SET rows = 0, value = 0, proof = NULL, drift = NULL, drift_at = NULL,
                                     nulls = '{}', odd_keys = '[]';
    FOR round IN 1..3 LOOP -- triggers note some of it in other tables
        filled := '{}';
        FOR relation IN
            SELECT oid
              FROM pg_class
             WHERE relnamespace = 'weir'::regnamespace AND relkind = 'r'
               AND relname NOT IN ('migrations', 'home', 'relays', 'checkpoints', 'usage_partitions', 'meters',
                                   'planned_meters', 'cutovers', 'followed_meters', 'customers_query', 'outbox_tables')
        LOOP
            EXECUTE format('SELECT EXISTS (SELECT FROM %s)', relation) INTO has;
            IF has THEN
                filled := filled || relation;
            END IF;
        END LOOP;
        EXIT WHEN filled = '{}';
        -- Postgres also wants the tables that refer to these. It may have those that are empty.
        FOR relation IN SELECT conrelid FROM pg_constraint WHERE confrelid = ANY (filled) LOOP
            EXECUTE format('LOCK TABLE %s', relation);
            EXECUTE format('SELECT EXISTS (SELECT FROM %s)', relation) INTO has;
            IF NOT has THEN
                filled := filled || relation;
            END IF;
        END LOOP;
        EXECUTE 'TRUNCATE ' || array_to_string(filled, ', ');
    END LOOP;
END
$$
