-- +goose Up

ALTER TABLE weir.cursors
    -- In the row of the source usage: the database's name, which is part of its windows' identities. NULL: it has no window yet.
    ADD COLUMN database_name text COLLATE "C",
    ADD COLUMN checked_as    text COLLATE "C", -- the label under which no other listed database had that name
    ADD COLUMN twin          text COLLATE "C"; -- the label of another database that has it

ALTER TABLE weir.windows
    ADD COLUMN origin  text COLLATE "C", -- the database's name in its identity; NULL: the empty one
    ADD COLUMN carried bigint,           -- its rows when weir usage move last took it to another database
    ADD COLUMN brought jsonb;            -- what other databases have billed for it, by their names; included in emitted

-- A database that has counted usage keeps its identifiers.
UPDATE weir.cursors SET database_name = ''
 WHERE source = 'usage'
   AND (EXISTS (SELECT FROM weir.cursors WHERE rows > 0) OR EXISTS (SELECT FROM weir.windows) OR EXISTS (SELECT FROM weir.past_windows));

-- The tenants that have windows of max, unique or last. Of several databases, only one may bill those.
CREATE TABLE weir.tenants (
    tenant_key text COLLATE "C" PRIMARY KEY,
    state      text COLLATE "C" NOT NULL DEFAULT 'unchecked', -- here: they are billed; shared: another database has some too; moved: to another
    moves      integer NOT NULL DEFAULT 0,        -- the number of the tenant's latest move that this database took part in
    moved_at   timestamptz,                       -- when that was
    other      text COLLATE "C",                  -- the label of the other database, for people

    CONSTRAINT tenants_state_check CHECK (state IN ('unchecked', 'here', 'shared', 'moved'))
);

CREATE INDEX tenants_open_idx ON weir.tenants (state) WHERE state IN ('unchecked', 'shared');
CREATE INDEX tenants_moved_idx ON weir.tenants (moved_at) WHERE moved_at IS NOT NULL;

-- +goose StatementBegin
-- Puts the database's name into a new window, and names the database if this is its first.
--
-- A failover may lose the transaction that has named it, after its items were sent. So the name follows from the first
-- transaction with usage, in whichever source: the same rows give the same name again.
--
-- A relay of release df61312 knows no names. If it makes the first window, the database gets the empty name. If it sends
-- a window's first item, the window does. It sets neither since nor destination.
CREATE FUNCTION weir.name_window() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    attached record;
    first    xid8;
    seed     text;
    its      record;
BEGIN
    IF TG_OP = 'UPDATE' THEN
        UPDATE weir.windows SET origin = ''
         WHERE (source, tenant_key, meter, from_at, dimensions) = (NEW.source, NEW.tenant_key, NEW.meter, NEW.from_at, NEW.dimensions);
        RETURN NULL;
    END IF;
    NEW.origin := (SELECT database_name FROM weir.cursors WHERE source = 'usage');
    IF NEW.origin IS NOT NULL THEN
        RETURN NEW;
    END IF;
    first := (SELECT xact FROM weir.usage ORDER BY xact LIMIT 1);
    seed := (SELECT min(extract(epoch FROM inserted_at) || '/' || tenant_key) FROM weir.usage WHERE xact = first);
    FOR attached IN SELECT source, since FROM weir.cursors WHERE since IS NOT NULL LOOP
        BEGIN
            EXECUTE format('SELECT xact, min(concat_ws(''/'', extract(epoch FROM at), tenant_key, meter, value, xact) COLLATE "C") AS seed FROM weir.%1$I
                             WHERE xact = (SELECT xact FROM weir.%1$I WHERE xact >= pg_snapshot_xmin($1) AND NOT pg_visible_in_snapshot(xact, $1) ORDER BY xact LIMIT 1)
                             GROUP BY xact', 'source_' || attached.source) INTO its USING attached.since;
            IF its.xact < first OR first IS NULL THEN
                first := its.xact;
                seed := its.seed || '/' || (SELECT oid FROM pg_database WHERE datname = current_database());
            END IF;
        EXCEPTION WHEN OTHERS THEN -- a broken view must not stop the other sources
        END;
    END LOOP;
    -- Without rows, the window comes from another database, or from strays whose rows are gone.
    IF seed IS NULL AND (NEW.brought IS NOT NULL OR EXISTS (SELECT FROM weir.cursors WHERE rows > 0)) THEN
        seed := concat_ws('/', current_setting('weir.label', true), NEW.source, NEW.tenant_key, (SELECT oid FROM pg_database WHERE datname = current_database()));
    END IF;
    IF seed IS NOT NULL THEN
        NEW.origin := CASE WHEN NEW.since IS NULL AND NEW.brought IS NULL THEN '' ELSE left(encode(sha256(convert_to(seed, 'UTF8')), 'hex'), 16) END;
        UPDATE weir.cursors SET database_name = NEW.origin, checked_as = nullif(current_setting('weir.label', true), '') WHERE source = 'usage';
    END IF;
    RETURN NEW;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Lists the tenant of a window for the relay that compares the databases.
CREATE FUNCTION weir.note_tenant() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_RELID <> 'weir.windows'::regclass THEN
        RAISE EXCEPTION 'weir.note_tenant() belongs to weir.windows alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    INSERT INTO weir.tenants (tenant_key) VALUES (NEW.tenant_key) ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

REVOKE ALL ON FUNCTION weir.name_window, weir.note_tenant FROM PUBLIC;

CREATE TRIGGER name BEFORE INSERT ON weir.windows FOR EACH ROW WHEN (NEW.origin IS NULL) EXECUTE FUNCTION weir.name_window();
CREATE TRIGGER unname AFTER UPDATE OF revision ON weir.windows FOR EACH ROW
    WHEN (OLD.revision = 0 AND NEW.revision = 1 AND NEW.destination IS NULL AND NEW.origin <> '' AND NEW.brought IS NULL) EXECUTE FUNCTION weir.name_window();
CREATE TRIGGER note_tenant AFTER INSERT OR UPDATE OF held ON weir.windows FOR EACH ROW
    WHEN (NEW.aggregate IN ('last', 'max', 'unique') AND current_setting('weir.label', true) <> '') EXECUTE FUNCTION weir.note_tenant();

-- +goose StatementBegin
-- Where a window's items go. A destination is an object with the lane, the account, the mode, the customer, and the
-- provider's meter or the feature. A window keeps that of its first item, unless a person has replaced its latest item.
CREATE OR REPLACE FUNCTION weir.address(w weir.windows) RETURNS TABLE (
    ref             text,  -- the subject_ref of its items, without the revision
    mapping_version text,  -- NULL: the meter has no settings
    configured      jsonb, -- the destination of new usage; NULL: there is no meter, or no customer
    address         jsonb) -- the destination of this window
LANGUAGE sql STABLE ROWS 1 AS $$
SELECT ref, mapping_version, configured, coalesce(
       CASE WHEN w.revision > 0 AND w.destination IS DISTINCT FROM configured THEN (
            WITH RECURSIVE sent (depth, next_ref, destination) AS ( -- the latest item, and those that replace it
                SELECT 0, ref || '/' || w.revision, w.destination
                 UNION ALL
                SELECT s.depth + 1, o.subject_ref || '~' || o.id,
                       o.payload - '{value,timestamp,dimensions}'::text[] || jsonb_build_object('lane', o.exporter, 'account', o.destination_account, 'mode', o.mode)
                  FROM sent s,
                       LATERAL (SELECT * FROM weir.outbox o
                                 WHERE o.identity = ANY (ARRAY(
                                       SELECT weir.identity(w.tenant_key, 'window', s.next_ref, coalesce(s.destination ->> 'lane', n.exporter), a, m, n.mapping_version)
                                         FROM unnest(ARRAY[s.destination ->> 'account', n.account]) a, unnest('{live,test}'::text[]) m))
                                 LIMIT 1) o)
            SELECT destination FROM sent WHERE depth = (SELECT max(depth) FROM sent)) END,
       w.destination, configured)
  FROM (SELECT concat_ws('/', w.source, w.meter, to_char(w.from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
                         CASE WHEN isfinite(w.to_at) THEN to_char(w.to_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') END,
                         CASE WHEN w.dimensions <> '{}' THEN encode(sha256(convert_to(w.dimensions, 'UTF8')), 'hex') END,
                         '@' || nullif(w.origin, '')) AS ref,
               s.exporter, s.account, s.mapping_version,
               CASE WHEN NOT s.needs_customer OR s.customer IS NOT NULL THEN
               jsonb_build_object('lane', s.exporter, 'account', s.account, 'mode', s.mode, 'customer', coalesce(s.customer, w.tenant_key))
               || CASE WHEN s.payload ? 'feature' THEN '{}' ELSE jsonb_build_object('meter', w.meter) END || s.payload END AS configured
          FROM (SELECT) one
          LEFT JOIN LATERAL (
               SELECT m.*, (SELECT c.customer FROM weir.customers c WHERE c.tenant_key = w.tenant_key AND c.exporter = m.exporter) AS customer
                 FROM weir.meters m
                WHERE m.meter = w.meter AND m.valid_from <= w.from_at
                ORDER BY m.valid_from DESC
                LIMIT 1) s ON true
        OFFSET 0) n
$$;
-- +goose StatementEnd
