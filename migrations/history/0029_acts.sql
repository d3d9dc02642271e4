-- +goose NO TRANSACTION
-- +goose Up

-- The items that wait for a person, side by side: in weir.deliveries they lie scattered among millions, and no index
-- there may name their state. Triggers keep it. It is for counting and finding; no act relies on it.
CREATE TABLE IF NOT EXISTS weir.attention (
    id        bigint PRIMARY KEY,                            -- weir.outbox.id
    since     timestamptz NOT NULL,                          -- weir.outbox.inserted_at
    lane      text COLLATE "C" NOT NULL,
    state     text COLLATE "C" NOT NULL,
    reason    text COLLATE "C" NOT NULL,                     -- quarantine_reason, or the code of last_error
    tenant    text COLLATE "C" NOT NULL,
    subject   text COLLATE "C" NOT NULL,
    source    text COLLATE "C",
    order_key text COLLATE "C",
    customer  text COLLATE "C",                              -- from the payload
    meter     text COLLATE "C"                               -- likewise; or its feature
) WITH (autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX IF NOT EXISTS attention_reason_idx ON weir.attention (reason, id);
CREATE INDEX IF NOT EXISTS attention_tenant_idx ON weir.attention (tenant, id);

-- +goose StatementBegin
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
REVOKE ALL ON FUNCTION weir.attend FROM PUBLIC;
-- +goose StatementEnd

-- +goose StatementBegin
-- WHEN is evaluated without a call, so claims and acceptances never run the function.
CREATE OR REPLACE TRIGGER attend_added AFTER INSERT ON weir.deliveries
    FOR EACH ROW WHEN (NEW.attention) EXECUTE FUNCTION weir.attend();
CREATE OR REPLACE TRIGGER attend_moved AFTER UPDATE ON weir.deliveries
    FOR EACH ROW WHEN (OLD.attention OR NEW.attention) EXECUTE FUNCTION weir.attend();
CREATE OR REPLACE TRIGGER attend_removed AFTER DELETE ON weir.deliveries
    FOR EACH ROW WHEN (OLD.attention) EXECUTE FUNCTION weir.attend();
CREATE OR REPLACE TRIGGER attend_emptied AFTER TRUNCATE ON weir.deliveries
    FOR EACH STATEMENT EXECUTE FUNCTION weir.attend();
-- +goose StatementEnd

-- +goose StatementBegin
-- Brings weir.attention up to date with what happened while its triggers didn't run. It locks only waiting items.
CREATE OR REPLACE FUNCTION weir.refresh_attention() RETURNS void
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
REVOKE ALL ON FUNCTION weir.refresh_attention FROM PUBLIC;
-- +goose StatementEnd
SELECT weir.refresh_attention();

-- What a person was shown. weir.proofs has its items, until they are moved.
CREATE TABLE IF NOT EXISTS weir.previews (
    token   text COLLATE "C" PRIMARY KEY,
    made_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    shown   jsonb NOT NULL
);
ALTER TABLE weir.proofs ADD COLUMN IF NOT EXISTS from_state text;

-- The record: one row for each confirmation. Its counts change in the transactions that move its items.
CREATE TABLE IF NOT EXISTS weir.acts (
    id              bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    at              timestamptz NOT NULL DEFAULT clock_timestamp(),
    token           text COLLATE "C",                        -- NULL if its preview wasn't stored
    action          text NOT NULL,
    selection       text NOT NULL,                           -- on what, in words
    looked_by       text NOT NULL,                           -- who made the preview
    actor           text NOT NULL,                           -- who confirmed it
    reason          text NOT NULL,
    from_states     text[] NOT NULL,
    asked           integer NOT NULL,                        -- items, or 1 for an hour
    moved           jsonb NOT NULL DEFAULT '{}',             -- {state: items that went there}
    left_count      integer NOT NULL DEFAULT 0,              -- items that had changed since the preview
    left_items      jsonb NOT NULL DEFAULT '[]',             -- [{id, now}]: the first 1,000 of them
    acknowledgement bigint,                                  -- weir.acknowledgements.id
    finished_at     timestamptz,                             -- NULL: it is running, or was interrupted

    CONSTRAINT acts_token_key UNIQUE (token),
    CONSTRAINT acts_signed_check CHECK (actor <> '' AND reason <> '')
);

-- A transaction of an act names it in the setting weir.act, so every transition that it runs is recorded as part of it.
ALTER TABLE weir.operations ADD COLUMN IF NOT EXISTS act_id bigint;
ALTER TABLE weir.operations ALTER act_id SET DEFAULT nullif(current_setting('weir.act', true), '')::bigint;
DROP INDEX CONCURRENTLY IF EXISTS weir.operations_act_idx;
CREATE INDEX CONCURRENTLY operations_act_idx ON weir.operations (act_id, item_id) WHERE act_id IS NOT NULL;
