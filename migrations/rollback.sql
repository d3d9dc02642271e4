-- The step from today's tables back to those of the previous release. It must lose nothing.

DO $$
BEGIN
    IF EXISTS (SELECT FROM weir.waiting_usage WHERE reason = 'forgotten') THEN
        RAISE EXCEPTION 'old events wait for your decision, and the previous release can''t bill them: '
                        'bill or dismiss them with weir usage settle --why forgotten, and try again'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$$;
COMMIT;

-- The previous release can't count a value of NULL, so it gets the 0 that today's counts. With the trigger and the check,
-- producers neither fail nor wait while the table is read.
CREATE OR REPLACE FUNCTION weir.zero_for_null() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    NEW.value := 0;
    RETURN NEW;
END
$$;
CREATE OR REPLACE TRIGGER zero_for_null BEFORE INSERT ON weir.usage FOR EACH ROW WHEN (NEW.value IS NULL)
    EXECUTE FUNCTION weir.zero_for_null();
ALTER TABLE weir.usage
    DROP CONSTRAINT IF EXISTS usage_has_value,
    ADD CONSTRAINT usage_has_value CHECK (value IS NOT NULL) NOT VALID;
COMMIT;

DO $$
DECLARE
    part regclass;
BEGIN
    FOR part IN SELECT relid FROM pg_partition_tree('weir.usage') WHERE isleaf LOOP
        EXECUTE format('UPDATE %s SET value = 0 WHERE value IS NULL', part);
    END LOOP;
END
$$;
ALTER TABLE weir.usage VALIDATE CONSTRAINT usage_has_value;

-- weir:after-objects

ALTER VIEW weir.new_usage ALTER COLUMN value DROP DEFAULT;
ALTER TABLE weir.usage ALTER COLUMN value SET NOT NULL;
ALTER TABLE weir.usage DROP CONSTRAINT usage_has_value;
DROP FUNCTION weir.zero_for_null CASCADE;

-- An event may have begun to wait since the first check.
DO $$
BEGIN
    IF EXISTS (SELECT FROM weir.waiting_usage WHERE reason = 'forgotten') THEN
        RAISE EXCEPTION 'an old event has just arrived: run weir usage settle --why forgotten, and try again'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$$;

ALTER TABLE weir.usage_partitions DROP COLUMN nulls;
ALTER TABLE weir.packs DROP COLUMN digests;

-- Each item that waits also has the last_error and the due time by which the previous release recognises its wait.
ALTER TABLE weir.deliveries DROP COLUMN wait_reason, DROP COLUMN wait_key;

DROP VIEW weir.applied_source;
