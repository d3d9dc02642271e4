-- +goose Up

-- +goose StatementBegin
-- Enqueues a row of weir.new_items, with the caller's rights. NULL stands for a column's default, since ORMs write it for
-- each field that isn't set. A repeat returns the id of its item, since they also expect a row for each that they insert.
CREATE OR REPLACE FUNCTION weir.enqueue_row()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF num_nonnulls(NEW.id, NEW.identity, NEW.due_at, NEW.row_created_at) > 0 THEN
        RAISE EXCEPTION 'weir.new_items: id, identity, due_at and row_created_at are set by weir'
            USING ERRCODE = 'generated_always', HINT = 'Leave them out, or NULL. Your own id of the event is subject_ref.';
    END IF;
    NEW.subject_kind := coalesce(NEW.subject_kind, 'usage');
    NEW.exporter := coalesce(NEW.exporter, 'stripe');
    NEW.destination_account := coalesce(NEW.destination_account, '');
    NEW.mapping_version := coalesce(NEW.mapping_version, '1');
    NEW.id := weir.enqueue(NEW.tenant_key, NEW.subject_ref, NEW.mode, NEW.mapping_version, NEW.payload, NEW.subject_kind,
                           NEW.exporter, NEW.destination_account, NEW.order_key, NEW.source, NEW.traceparent,
                           NEW.quarantine_reason);
    NEW.identity := weir.identity(NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.exporter, NEW.destination_account,
                                  NEW.mode, NEW.mapping_version);
    NEW.inserted_at := clock_timestamp(); -- some ORMs send their own clock's time, which isn't stored
    RETURN NEW;
END
$function$;
REVOKE ALL ON ROUTINE weir.enqueue_row() FROM PUBLIC;

-- Creates the next partitions of weir.usage.
--
-- For each new partition Postgres reads all of the default one, and keeps its writers waiting, unless a constraint proves
-- that none of its rows belongs there. With one for all of them, it reads it once.
CREATE OR REPLACE FUNCTION weir.extend_usage()
 RETURNS integer
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '100ms'
AS $function$
DECLARE
    next    bigint := pg_snapshot_xmax(pg_current_snapshot())::text;
    lo      bigint;
    hourly  bigint;
    made    integer := 0;
    part    text;
    allowed boolean;
    readers text;
BEGIN
    SELECT max(p.hi::text::bigint) INTO lo FROM weir.usage_partitions p;
    -- By the ids since the newest partition that is ten minutes old.
    SELECT ceil((next - p.made_xact::text::bigint) * 3600 / extract(epoch FROM clock_timestamp() - p.made_at))
      INTO hourly
      FROM weir.usage_partitions p
     WHERE p.made_at < clock_timestamp() - interval '10 minutes'
     ORDER BY p.made_at DESC
     LIMIT 1;
    hourly := greatest(hourly, 100000);
    -- Ids that are in use, or will be before this commits, belong to the default partition.
    lo := greatest(lo, next + hourly / 10);
    IF lo >= next + 24 * hourly THEN
        RETURN 0;
    END IF;
    allowed := weir.standbys_allow_locks();
    IF allowed IS NOT TRUE THEN
        RETURN CASE WHEN NOT allowed THEN 0 END;
    END IF;
    -- pg_dump reads each partition by itself. A role that may read both the table and its default partition may read the new ones.
    SELECT string_agg(DISTINCT grantee::regrole::text, ', ')
      INTO readers
      FROM pg_class, aclexplode(relacl)
     WHERE oid = 'weir.usage_default'::regclass
       AND privilege_type = 'SELECT'
       AND grantee NOT IN (0, relowner)
       AND has_table_privilege(grantee, 'weir.usage', 'SELECT');
    EXECUTE format('ALTER TABLE weir.usage_default ADD CONSTRAINT vacant CHECK (xact < %L OR xact >= %L)', lo, next + 25 * hourly);
    WHILE lo < next + 24 * hourly LOOP
        part := 'usage_' || lo;
        EXECUTE format('CREATE TABLE weir.%I (LIKE weir.usage INCLUDING ALL)', part); -- PARTITION OF would lock out producers
        EXECUTE format('ALTER TABLE weir.usage ATTACH PARTITION weir.%I FOR VALUES FROM (%L) TO (%L)', part, lo, lo + hourly);
        EXECUTE format('ALTER TABLE weir.%I REPLICA IDENTITY FULL; %s', part, -- and revoke what default privileges have granted
                       (SELECT (weir.exposure(oid, defaults => true)).fix FROM pg_class WHERE oid = format('weir.%I', part)::regclass AND relacl IS NOT NULL));
        IF readers IS NOT NULL THEN
            EXECUTE format('GRANT SELECT ON weir.%I TO %s', part, readers);
        END IF;
        INSERT INTO weir.usage_partitions (name, lo, hi) VALUES (part, lo::text::xid8, (lo + hourly)::text::xid8);
        lo := lo + hourly;
        made := made + 1;
    END LOOP;
    ALTER TABLE weir.usage_default DROP CONSTRAINT vacant;
    RETURN made;
END
$function$;

-- Whoever removes one half of an item must remove the other in the same statement, as retention does.
-- After TRUNCATE, with which tests start over, no packed item is left, and outbox tables may use their keys again.
CREATE OR REPLACE FUNCTION weir.keep_together()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    torn bigint;
BEGIN
    IF TG_RELID NOT IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass) OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.keep_together() belongs to weir''s tables alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_OP = 'TRUNCATE' THEN
        UPDATE weir.outbox_tables SET moved_keys = '{}' WHERE moved_keys <> '{}';
        DELETE FROM weir.packs; -- not TRUNCATE, since the statement may name these tables too
        DELETE FROM weir.packed_ids;
        DELETE FROM weir.packed_identities;
        SELECT id INTO torn FROM weir.outbox LIMIT 1;
        IF NOT FOUND THEN
            SELECT id INTO torn FROM weir.deliveries LIMIT 1;
        END IF;
    ELSIF TG_RELID = 'weir.outbox'::regclass THEN
        SELECT r.id INTO torn FROM removed r
         CROSS JOIN LATERAL (SELECT FROM weir.deliveries d WHERE d.id = r.id LIMIT 1) d LIMIT 1;
    ELSE
        SELECT r.id INTO torn FROM removed r
         CROSS JOIN LATERAL (SELECT FROM weir.outbox o WHERE o.id = r.id LIMIT 1) o
         WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = r.id OFFSET 0) -- weir.unpack replaces rows
         LIMIT 1;
    END IF;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.%: this would leave half of item %', TG_TABLE_NAME, torn
            USING ERRCODE = 'restrict_violation',
                  HINT = 'To clean a test database, leave the schema weir out, and run weir test reset. '
                         'Elsewhere, use weir abandon to give items up, and weir gc to remove them.';
    END IF;
    RETURN NULL;
END
$function$;

-- Records a row of weir.new_usage, with the caller's rights. It returns a repeat too, as weir.enqueue_row() does.
CREATE OR REPLACE FUNCTION weir.record_row()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    NEW.source := coalesce(NEW.source, '');
    NEW.value := coalesce(NEW.value, 1);
    NEW.dimensions := coalesce(NEW.dimensions, '{}');
    PERFORM weir.record_usage(NEW.tenant_key, NEW.meter, NEW.value, NEW.event_id, NEW.at, NEW.dimensions, NEW.key, NEW.source);
    NEW.at := coalesce(NEW.at, now());
    RETURN NEW;
END
$function$;
REVOKE ALL ON ROUTINE weir.record_row() FROM PUBLIC;

-- Refuses changes to raw usage.
CREATE OR REPLACE FUNCTION weir.refuse_change()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RAISE EXCEPTION 'weir.%: rows are immutable', TG_TABLE_NAME
        USING ERRCODE = 'restrict_violation',
              HINT = CASE TG_OP WHEN 'UPDATE' THEN 'Correct usage with a row that has a negative value.'
                          ELSE 'To clean a test database, leave the schema weir out, and run weir test reset. '
                               'Elsewhere, weir removes old usage itself, and a row with a negative value corrects usage.' END;
END
$function$;

-- Raises WE001: an item exists, and a row with its identity has another payload. Go's payload.RepeatAdvice has the same hints.
CREATE OR REPLACE FUNCTION weir.refuse_twin(item bigint, subject_ref text, stored jsonb, given jsonb)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    keys text[] := ARRAY(SELECT key
                           FROM jsonb_object_keys(stored || given) key
                          WHERE stored -> key IS DISTINCT FROM given -> key
                          ORDER BY key COLLATE "C");
BEGIN
    RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload: it differs in %',
                    item, subject_ref, left(array_to_string(keys, ', '), 200)
        USING ERRCODE = 'WE001',
              HINT = CASE WHEN 'timestamp' = ANY (keys)
                          THEN 'Send the event''s own time instead of now(), so that a repeat has the same payload. '
                               'Keep the subject_ref: with a new one, the event is billed twice. Only another event gets another.'
                          WHEN 'value' = ANY (keys)
                          THEN 'The first value counts. To correct it, enqueue only the difference, with a subject_ref of '
                               'its own that is the same in each retry.'
                          ELSE 'A repeat must have the payload that its event first had. Only another event gets another '
                               'subject_ref: with a new one, this one is sent twice.' END;
END
$function$;

-- For an ORM's model: it takes the inserts of weir.outbox, and shows no rows. Its columns have no privileges of their own,
-- and it can't be updated, so a statement does for a producer what it does for the owner.
CREATE OR REPLACE VIEW weir.new_items AS
SELECT NULL::bigint AS id, NULL::text AS tenant_key, NULL::text AS subject_kind, NULL::text AS subject_ref,
       NULL::text AS exporter, NULL::text AS destination_account, NULL::text AS mode, NULL::text AS mapping_version,
       NULL::jsonb AS payload, NULL::text AS order_key, NULL::text AS source, NULL::text AS traceparent,
       NULL::text AS quarantine_reason, NULL::timestamptz AS inserted_at, NULL::bytea AS identity,
       NULL::timestamptz AS due_at, NULL::timestamptz AS row_created_at
 WHERE false;

-- What weir.new_items is for weir.outbox, this is for weir.usage. A model's primary key is event_id.
CREATE OR REPLACE VIEW weir.new_usage AS
SELECT NULL::text AS event_id, NULL::text AS source, NULL::text AS tenant_key, NULL::text AS meter, NULL::numeric AS value,
       NULL::timestamptz AS at, NULL::jsonb AS dimensions, NULL::text AS key
 WHERE false;

CREATE OR REPLACE TRIGGER enqueue INSTEAD OF INSERT ON weir.new_items FOR EACH ROW EXECUTE FUNCTION weir.enqueue_row();

CREATE OR REPLACE TRIGGER record INSTEAD OF INSERT ON weir.new_usage FOR EACH ROW EXECUTE FUNCTION weir.record_row();
-- +goose StatementEnd

-- +goose Down

-- Earlier relays release no parked item. They judge it again when it is due.
UPDATE weir.deliveries
   SET from_state = state, next_attempt_at = now()
 WHERE open AND state = 'pending' AND next_attempt_at > now() + interval '100 years';

-- +goose StatementBegin
DROP TRIGGER IF EXISTS record ON weir.new_usage;

DROP TRIGGER IF EXISTS enqueue ON weir.new_items;

DROP VIEW IF EXISTS weir.new_usage;

DROP VIEW IF EXISTS weir.new_items;

CREATE OR REPLACE FUNCTION weir.refuse_twin(item bigint, subject_ref text, stored jsonb, given jsonb)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    keys text[] := ARRAY(SELECT key
                           FROM jsonb_object_keys(stored || given) key
                          WHERE stored -> key IS DISTINCT FROM given -> key
                          ORDER BY key COLLATE "C");
BEGIN
    RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload: it differs in %',
                    item, subject_ref, left(array_to_string(keys, ', '), 200)
        USING ERRCODE = 'WE001',
              HINT = CASE WHEN 'timestamp' = ANY (keys)
                          THEN 'Send the event''s own time instead of now(), so that a repeat has the same payload. '
                               'Keep the subject_ref: with a new one, the event is billed twice.'
                          ELSE 'A changed payload needs a subject_ref of its own: send the difference as a correction.' END;
END
$function$;

CREATE OR REPLACE FUNCTION weir.refuse_change()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RAISE EXCEPTION 'weir.%: rows are immutable', TG_TABLE_NAME
        USING ERRCODE = 'restrict_violation',
              HINT = 'Correct usage with a row that has a negative value. Partitions that are counted are removed by weir.';
END
$function$;

DROP ROUTINE IF EXISTS weir.record_row();

CREATE OR REPLACE FUNCTION weir.keep_together()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    torn bigint;
BEGIN
    IF TG_RELID NOT IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass) OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.keep_together() belongs to weir''s tables alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_OP = 'TRUNCATE' THEN
        UPDATE weir.outbox_tables SET moved_keys = '{}' WHERE moved_keys <> '{}';
        DELETE FROM weir.packs; -- not TRUNCATE, since the statement may name these tables too
        DELETE FROM weir.packed_ids;
        DELETE FROM weir.packed_identities;
        SELECT id INTO torn FROM weir.outbox LIMIT 1;
        IF NOT FOUND THEN
            SELECT id INTO torn FROM weir.deliveries LIMIT 1;
        END IF;
    ELSIF TG_RELID = 'weir.outbox'::regclass THEN
        SELECT r.id INTO torn FROM removed r
         CROSS JOIN LATERAL (SELECT FROM weir.deliveries d WHERE d.id = r.id LIMIT 1) d LIMIT 1;
    ELSE
        SELECT r.id INTO torn FROM removed r
         CROSS JOIN LATERAL (SELECT FROM weir.outbox o WHERE o.id = r.id LIMIT 1) o
         WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = r.id OFFSET 0) -- weir.unpack replaces rows
         LIMIT 1;
    END IF;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.%: this would leave half of item %', TG_TABLE_NAME, torn
            USING ERRCODE = 'restrict_violation',
                  HINT = 'Use weir abandon to give items up, and weir gc to remove them.';
    END IF;
    RETURN NULL;
END
$function$;

CREATE OR REPLACE FUNCTION weir.extend_usage()
 RETURNS integer
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '100ms'
AS $function$
DECLARE
    next    bigint := pg_snapshot_xmax(pg_current_snapshot())::text;
    lo      bigint;
    hourly  bigint;
    made    integer := 0;
    part    text;
    allowed boolean;
BEGIN
    SELECT max(p.hi::text::bigint) INTO lo FROM weir.usage_partitions p;
    -- By the ids since the newest partition that is ten minutes old.
    SELECT ceil((next - p.made_xact::text::bigint) * 3600 / extract(epoch FROM clock_timestamp() - p.made_at))
      INTO hourly
      FROM weir.usage_partitions p
     WHERE p.made_at < clock_timestamp() - interval '10 minutes'
     ORDER BY p.made_at DESC
     LIMIT 1;
    hourly := greatest(hourly, 100000);
    -- Ids that are in use, or will be before this commits, belong to the default partition.
    lo := greatest(lo, next + hourly / 10);
    IF lo >= next + 24 * hourly THEN
        RETURN 0;
    END IF;
    allowed := weir.standbys_allow_locks();
    IF allowed IS NOT TRUE THEN
        RETURN CASE WHEN NOT allowed THEN 0 END;
    END IF;
    EXECUTE format('ALTER TABLE weir.usage_default ADD CONSTRAINT vacant CHECK (xact < %L OR xact >= %L)', lo, next + 25 * hourly);
    WHILE lo < next + 24 * hourly LOOP
        part := 'usage_' || lo;
        EXECUTE format('CREATE TABLE weir.%I (LIKE weir.usage INCLUDING ALL)', part); -- PARTITION OF would lock out producers
        EXECUTE format('ALTER TABLE weir.usage ATTACH PARTITION weir.%I FOR VALUES FROM (%L) TO (%L)', part, lo, lo + hourly);
        EXECUTE format('ALTER TABLE weir.%I REPLICA IDENTITY FULL; %s', part, -- and revoke what default privileges have granted
                       (SELECT (weir.exposure(oid, defaults => true)).fix FROM pg_class WHERE oid = format('weir.%I', part)::regclass AND relacl IS NOT NULL));
        INSERT INTO weir.usage_partitions (name, lo, hi) VALUES (part, lo::text::xid8, (lo + hourly)::text::xid8);
        lo := lo + hourly;
        made := made + 1;
    END LOOP;
    ALTER TABLE weir.usage_default DROP CONSTRAINT vacant;
    RETURN made;
END
$function$;

DROP ROUTINE IF EXISTS weir.enqueue_row();
-- +goose StatementEnd
