-- Runs on the coordinator, in a transaction, and may be repeated. Its two variables are the application's table, and the type of
-- that table's distribution column.
SET LOCAL citus.enable_ddl_propagation = on;

SELECT set_config('weir.new_schema', (to_regnamespace('weir_citus') IS NULL)::text, true);
CREATE SCHEMA IF NOT EXISTS weir_citus;

-- The events that were recorded with an id, as in weir.usage_events. That table stays behind when a shard moves.
CREATE TABLE IF NOT EXISTS weir_citus.events (
    tenant_key :tenant_type,
    source     text COLLATE "C",
    event_id   text COLLATE "C",
    content    bigint NOT NULL,
    at         timestamptz NOT NULL,
    PRIMARY KEY (tenant_key, source, event_id)
);
CREATE INDEX IF NOT EXISTS events_at_idx ON weir_citus.events (tenant_key, at);
SELECT create_distributed_table('weir_citus.events', 'tenant_key', colocate_with => :table)
 WHERE NOT EXISTS (SELECT FROM pg_dist_partition WHERE logicalrelid = 'weir_citus.events'::regclass);

-- Returns the tenant as weir's tenant_key, or raises unless a write to this node's schema weir commits with the tenant's rows.
CREATE OR REPLACE FUNCTION weir_citus.local_tenant(tenant_key :tenant_type)
RETURNS text LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    delegated boolean;
    sent      text := regexp_replace(current_query(), '''[^'']*''', '', 'g'); -- without its texts
BEGIN
    IF starts_with(current_setting('application_name'), 'citus_internal') THEN -- another node has sent the statement
        -- Citus takes a query of shards for a read, and commits it whatever becomes of the rest.
        delegated := strpos(sent, 'weir_citus.') = 0 OR sent !~ ' FROM (?!weir_citus\.)';
    ELSE
        PERFORM FROM pg_dist_placement JOIN pg_dist_local_group USING (groupid)
          WHERE shardid = (SELECT get_shard_id_for_distribution_column('weir_citus.events', tenant_key));
        delegated := FOUND;
    END IF;
    IF NOT delegated THEN
        RAISE EXCEPTION 'weir_citus: Citus hasn''t delegated this call to the worker of tenant %', tenant_key
            USING ERRCODE = 'WE003', HINT = 'Make the call a SELECT of its own, with constants or parameters as arguments: see docs/operate/several-servers.md#citus.';
    END IF;
    IF to_regclass('weir.usage') IS NULL THEN
        RAISE EXCEPTION 'weir_citus: the node of tenant % has no schema weir', tenant_key
            USING ERRCODE = 'WE003', HINT = 'Add it to databases in weir''s configuration, and run weir migrate up.';
    END IF;
    RETURN tenant_key::text;
END
$$;

-- Citus lets a delegated function read only its own tenant's rows. It recognises a varchar tenant only as a constant, in a statement
-- without subqueries.
CREATE OR REPLACE FUNCTION weir_citus.record_usage_here(tenant_key :tenant_type, meter text, value numeric, event_id text, at timestamptz,
                                                        dimensions jsonb, key text, source text)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    tenant    text := weir_citus.local_tenant(tenant_key);
    own       text := format(' FROM weir_citus.events WHERE tenant_key = %L::%s AND ', tenant, pg_typeof(tenant_key));
    digest    bigint;
    differs   boolean;
    happened  timestamptz := CASE WHEN at IS NULL THEN 'infinity' ELSE greatest(at, now()) END;
    forgotten timestamptz;
    old       record;
BEGIN
    dimensions := coalesce(dimensions, '{}');
    source := coalesce(source, '');
    IF event_id IS NULL THEN
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key) VALUES (tenant, meter, value, coalesce(at, now()), dimensions, key);
        RETURN true;
    END IF;
    digest := hash_record_extended(ROW (meter, coalesce(value, 1), at, dimensions, key), 0); -- see weir.record_events
    INSERT INTO weir_citus.events VALUES (tenant_key, source, event_id, digest, happened) ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        EXECUTE 'SELECT content <> $3' || own || 'source = $1 AND event_id = $2' INTO differs USING source, event_id, digest;
        IF differs THEN
            RAISE EXCEPTION 'weir_citus.record_usage: event % is recorded with other content or another time', to_json(event_id)
                USING ERRCODE = 'WE001', HINT = 'The first version counts. If this is a repeat, drop it. If it is a correction, record only the difference as a new event.';
        END IF;
        RETURN false;
    END IF;
    -- Each new event removes a few of those whose age makes weir.record_usage doubt a repeat.
    SELECT since INTO STRICT forgotten FROM weir.usage_memory;
    FOR old IN EXECUTE 'SELECT source, event_id' || own || 'at < $1 ORDER BY at LIMIT 10 FOR UPDATE SKIP LOCKED' USING forgotten LOOP
        EXECUTE 'DELETE' || own || 'source = $1 AND event_id = $2' USING old.source, old.event_id;
    END LOOP;
    RETURN weir.record_usage(tenant, meter, value, event_id, at, dimensions, key, source);
END
$$;

CREATE OR REPLACE FUNCTION weir_citus.enqueue_here(tenant_key :tenant_type, subject_ref text, mode text, mapping_version text, payload jsonb,
                                                   subject_kind text, exporter text, destination_account text, order_key text, source text,
                                                   traceparent text, quarantine_reason text)
RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    tenant text := weir_citus.local_tenant(tenant_key);
BEGIN
    RETURN weir.enqueue(tenant, subject_ref, mode, mapping_version, payload, subject_kind, exporter, destination_account,
                        order_key, source, traceparent, quarantine_reason);
END
$$;

SELECT create_distributed_function(oid::regprocedure, '$1', colocate_with => 'weir_citus.events', force_delegation => true)
  FROM pg_proc
 WHERE pronamespace = 'weir_citus'::regnamespace AND proname IN ('record_usage_here', 'enqueue_here');

-- Citus 14.0 crashes the whole server if it is to delegate a call by a text that is null. So producers call the two functions
-- below. Postgres inlines them and evaluates this one before Citus sees the call, which a SET clause on them would prevent.
CREATE OR REPLACE FUNCTION weir_citus.required(tenant_key :tenant_type)
RETURNS :tenant_type LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF tenant_key IS NULL THEN
        RAISE EXCEPTION 'weir_citus: the tenant is null' USING ERRCODE = 'null_value_not_allowed';
    END IF;
    RETURN tenant_key;
END
$$;

CREATE OR REPLACE FUNCTION weir_citus.record_usage(tenant_key :tenant_type, meter text, value numeric DEFAULT 1, event_id text DEFAULT NULL,
                                                   at timestamptz DEFAULT NULL, dimensions jsonb DEFAULT '{}', key text DEFAULT NULL, source text DEFAULT '')
RETURNS boolean LANGUAGE sql AS $$
SELECT weir_citus.record_usage_here(weir_citus.required(tenant_key), meter, value, event_id, at, dimensions, key, source)
$$;

CREATE OR REPLACE FUNCTION weir_citus.enqueue(tenant_key :tenant_type, subject_ref text, mode text,
                                              mapping_version text DEFAULT '1', payload jsonb DEFAULT NULL,
                                              subject_kind text DEFAULT 'usage', exporter text DEFAULT 'stripe', destination_account text DEFAULT '',
                                              order_key text DEFAULT NULL, source text DEFAULT NULL, traceparent text DEFAULT NULL,
                                              quarantine_reason text DEFAULT NULL)
RETURNS bigint LANGUAGE sql AS $$
SELECT weir_citus.enqueue_here(weir_citus.required(tenant_key), subject_ref, mode, mapping_version, payload, subject_kind, exporter,
                               destination_account, order_key, source, traceparent, quarantine_reason)
$$;

REVOKE ALL ON ALL FUNCTIONS IN SCHEMA weir_citus FROM PUBLIC;

-- Revokes what default privileges have granted. A repeated run keeps the grants that people have made since.
DO $$
BEGIN
    EXECUTE (SELECT concat(string_agg(format('REVOKE ALL ON %s FROM %s;', objects,
                                             CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END), ''))
               FROM pg_default_acl, aclexplode(defaclacl),
                    unnest('{SCHEMA weir_citus,weir_citus.events,ALL FUNCTIONS IN SCHEMA weir_citus}'::text[]) objects
              WHERE current_setting('weir.new_schema')::boolean
                AND defaclnamespace = 0 AND pg_get_userbyid(grantee) <> current_user);
END
$$;
