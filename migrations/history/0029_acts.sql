CREATE TABLE IF NOT EXISTS weir.attention (
    id        bigint PRIMARY KEY,
    since     timestamptz NOT NULL,
    lane      text COLLATE "C" NOT NULL,
    state     text COLLATE "C" NOT NULL,
    reason    text COLLATE "C" NOT NULL,
    tenant    text COLLATE "C" NOT NULL,
    subject   text COLLATE "C" NOT NULL,
    source    text COLLATE "C",
    order_key text COLLATE "C",
    customer  text COLLATE "C",
    meter     text COLLATE "C"
) WITH (autovacuum_vacuum_scale_factor = 0.02);

CREATE INDEX IF NOT EXISTS attention_reason_idx ON weir.attention (reason, id);
CREATE INDEX IF NOT EXISTS attention_tenant_idx ON weir.attention (tenant, id);

CREATE TABLE IF NOT EXISTS weir.previews (
    token   text COLLATE "C" PRIMARY KEY,
    made_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    shown   jsonb NOT NULL
);
COMMIT;

ALTER TABLE weir.proofs ADD COLUMN IF NOT EXISTS from_state text;
COMMIT;

CREATE TABLE IF NOT EXISTS weir.acts (
    id              bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    at              timestamptz NOT NULL DEFAULT clock_timestamp(),
    token           text COLLATE "C",
    action          text NOT NULL,
    selection       text NOT NULL,
    looked_by       text NOT NULL,
    actor           text NOT NULL,
    reason          text NOT NULL,
    from_states     text[] NOT NULL,
    asked           integer NOT NULL,
    moved           jsonb NOT NULL DEFAULT '{}',
    left_count      integer NOT NULL DEFAULT 0,
    left_items      jsonb NOT NULL DEFAULT '[]',
    acknowledgement bigint,
    finished_at     timestamptz,
    CONSTRAINT acts_token_key UNIQUE (token),
    CONSTRAINT acts_signed_check CHECK (actor <> '' AND reason <> '')
);
COMMIT;

ALTER TABLE weir.operations ADD COLUMN IF NOT EXISTS act_id bigint;
ALTER TABLE weir.operations ALTER act_id SET DEFAULT nullif(current_setting('weir.act', true), '')::bigint;

DROP INDEX CONCURRENTLY IF EXISTS weir.operations_act_idx;
CREATE INDEX CONCURRENTLY operations_act_idx ON weir.operations (act_id, item_id) WHERE act_id IS NOT NULL;

-- weir:after-objects

-- This step has its own copy of each function that it calls, as the function was in version 29.
CREATE FUNCTION weir.refresh_attention_v29() RETURNS void
LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    INSERT INTO weir.attention
    SELECT o.id, o.inserted_at, d.exporter, d.state,
           coalesce(d.quarantine_reason, replace(split_part(d.last_error, ':', 1), ' ', '_')),
           o.tenant_key, o.subject_ref, o.source, o.order_key,
           o.payload ->> 'customer', coalesce(o.payload ->> 'meter', o.payload ->> 'feature')
      FROM weir.deliveries d
      JOIN weir.outbox o USING (id)
     WHERE d.attention
     ORDER BY d.id
       FOR SHARE OF d
        ON CONFLICT (id) DO UPDATE SET state = excluded.state, reason = excluded.reason;
    DELETE FROM weir.attention a WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = a.id AND d.attention);
$$;

SELECT weir.refresh_attention_v29();

DROP FUNCTION weir.refresh_attention_v29;
