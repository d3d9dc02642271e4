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

-- The triggers of version 29 keep weir.attention up to date from here on, so it is filled while producers go on.
CREATE OR REPLACE FUNCTION weir.attend() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.attend() belongs to weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_OP = 'TRUNCATE' THEN
        DELETE FROM weir.attention;
        RETURN NULL;
    END IF;
    DELETE FROM weir.attention WHERE id = coalesce(NEW.id, OLD.id);
    IF NEW.attention THEN
        INSERT INTO weir.attention
        SELECT o.id, o.inserted_at, NEW.exporter, NEW.state,
               coalesce(NEW.quarantine_reason, replace(split_part(NEW.last_error, ':', 1), ' ', '_')),
               o.tenant_key, o.subject_ref, o.source, o.order_key,
               o.payload ->> 'customer', coalesce(o.payload ->> 'meter', o.payload ->> 'feature')
          FROM weir.outbox o
         WHERE o.id = NEW.id;
    END IF;
    RETURN NULL;
END
$$;

-- WHEN is evaluated without a call, so claims and acceptances never run the function.
CREATE OR REPLACE TRIGGER attend_added AFTER INSERT ON weir.deliveries
    FOR EACH ROW WHEN (NEW.attention) EXECUTE FUNCTION weir.attend();
CREATE OR REPLACE TRIGGER attend_moved AFTER UPDATE ON weir.deliveries
    FOR EACH ROW WHEN (OLD.attention OR NEW.attention) EXECUTE FUNCTION weir.attend();
CREATE OR REPLACE TRIGGER attend_removed AFTER DELETE ON weir.deliveries
    FOR EACH ROW WHEN (OLD.attention) EXECUTE FUNCTION weir.attend();
CREATE OR REPLACE TRIGGER attend_emptied AFTER TRUNCATE ON weir.deliveries
    FOR EACH STATEMENT EXECUTE FUNCTION weir.attend();
COMMIT;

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
