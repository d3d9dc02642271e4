-- The step from today's tables back to those of the previous release. It must lose nothing.

DO $$
BEGIN
    IF EXISTS (SELECT FROM weir.waiting_usage WHERE reason = 'forgotten') THEN
        RAISE EXCEPTION 'old events wait for your decision, and the previous release can''t bill them: '
                        'bill or dismiss them with weir usage settle --why forgotten, and try again'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF EXISTS (SELECT FROM weir.waiting_usage WHERE reason = 'max_value') THEN
        RAISE EXCEPTION 'events that exceed max_value wait for your decision, and the previous release can''t bill them: '
                        'bill or dismiss them with weir usage settle --why max_value, and try again'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$$;
COMMIT;

DROP INDEX CONCURRENTLY IF EXISTS weir.waiting_usage_large_idx;
DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_repeat_key;
CREATE UNIQUE INDEX CONCURRENTLY outbox_repeat_key ON weir.outbox (COALESCE("left"("substring"((payload ->> 'timestamp') COLLATE "C",
        '^[-0-9T:]+'), 19), "left"(subject_ref, 48)), substr(sha256(identity || decode(replace( CASE
        WHEN (payload::text COLLATE "C") ~ '\.[0-9]*0[],}]' THEN regexp_replace(payload::text COLLATE "C",
        '("(?:[^"\\]|\\.)*")|\.0+(?![0-9])|(\.[0-9]*[1-9])0+(?![0-9])', '\1\2', 'g') ELSE payload::text END, chr(92),
        repeat(chr(92), 2)), 'escape')), 1, 16));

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

-- weir:before-objects

-- The previous release has three generated columns, and Postgres can't make a column generated without rewriting its table.
-- So triggers compute them.
CREATE FUNCTION weir.derive_identity() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    NEW.identity := sha256(convert_to(concat_ws(E'\x1f', NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.exporter,
                                                NEW.destination_account, NEW.mode, NEW.mapping_version), 'UTF8'));
    RETURN NEW;
END
$$;
CREATE FUNCTION weir.derive_flags() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    NEW.open := NEW.state IN ('pending', 'leased');
    NEW.attention := NEW.state IN ('uncertain', 'rejected', 'quarantined') AND NEW.abandoned_at IS NULL;
    RETURN NEW;
END
$$;

-- As in the upgrade, all tables that producers write are locked within one lock timeout, in one of two orders.
DO $$
DECLARE
    timeout      constant interval := current_setting('lock_timeout');
    deadline     constant timestamptz := clock_timestamp() + timeout;
    outbox_first constant boolean := random() < 0.5;
    of_outbox    constant text[] := '{new_items,items,outbox,deliveries,packed_identities,packs}';
    of_usage     constant text[] := '{new_usage,usage}';
    relation     text;
BEGIN
    FOREACH relation IN ARRAY CASE WHEN outbox_first THEN of_outbox || of_usage ELSE of_usage || of_outbox END LOOP
        EXECUTE format('SET LOCAL lock_timeout = %s; LOCK weir.%I',
                       greatest(1, extract(epoch FROM deadline - clock_timestamp()) * 1000)::int, relation);
    END LOOP;
    EXECUTE format('SET LOCAL lock_timeout = %s', (extract(epoch FROM timeout) * 1000)::int);
END
$$;

-- The previous release's claim doesn't look for removed identities.
UPDATE weir.deliveries d
   SET state = 'quarantined', from_state = d.state, quarantine_reason = 'removed', lease_owner = NULL, lease_expires_at = NULL
 WHERE d.open
   AND EXISTS (SELECT FROM weir.removed_items)
   AND (SELECT true FROM weir.outbox o JOIN weir.removed_items USING (identity) WHERE o.id = d.id)
   AND NOT EXISTS (SELECT FROM weir.operations WHERE item_id = d.id AND action = 'requeue' AND basis = 'risk');

-- weir:after-objects

CREATE TRIGGER write_identity BEFORE INSERT ON weir.outbox FOR EACH ROW EXECUTE FUNCTION weir.derive_identity();
CREATE TRIGGER write_flags BEFORE INSERT OR UPDATE ON weir.deliveries FOR EACH ROW EXECUTE FUNCTION weir.derive_flags();
ALTER TABLE weir.outbox ENABLE ALWAYS TRIGGER write_identity;
ALTER TABLE weir.deliveries ENABLE ALWAYS TRIGGER write_flags;

DO $$
BEGIN
    EXECUTE concat((SELECT string_agg(format('REVOKE EXECUTE ON FUNCTION weir.vet FROM %s', grantee::regrole), ';')
                      FROM pg_proc, aclexplode(proacl)
                     WHERE oid = 'weir.vet'::regproc AND grantee NOT IN (0, proowner)));
END
$$;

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
    ELSIF EXISTS (SELECT FROM weir.waiting_usage WHERE reason = 'max_value') THEN
        RAISE EXCEPTION 'an event has just exceeded max_value: run weir usage settle --why max_value, and try again'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$$;

-- A large event that was billed is in its window, and one that was dismissed in weir.written_off_strays. An item that
-- exceeds max_value stays quarantined.
DELETE FROM weir.waiting_usage WHERE reason IN ('max_value_billed', 'max_value_dismissed');
ALTER TABLE weir.meters DROP COLUMN max_value;

ALTER TABLE weir.usage_partitions DROP COLUMN nulls, DROP COLUMN odd_keys;
ALTER TABLE weir.packs DROP COLUMN digests;
ALTER TABLE weir.packed_identities DROP COLUMN version;

-- Each item that waits also has the last_error and the due time by which the previous release recognises its wait.
ALTER TABLE weir.deliveries DROP COLUMN wait_reason, DROP COLUMN wait_key, DROP COLUMN fast_path;

DROP VIEW weir.applied_source;
