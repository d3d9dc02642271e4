-- +goose Up

-- +goose StatementBegin
-- When usage has stopped waiting in weir. If that usage has missed its invoice, the policy never writes it off.
CREATE TABLE IF NOT EXISTS weir.releases (
    at    timestamptz NOT NULL DEFAULT now(),
    whose text COLLATE "C" NOT NULL,                                         -- a tenant or a customer; '' if it wasn't known

    CONSTRAINT releases_pkey PRIMARY KEY (at, whose)
);

-- Records that the usage of a row no longer waits.
CREATE OR REPLACE FUNCTION weir.note_release()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    INSERT INTO weir.releases (whose)
    SELECT coalesce(j ->> 'tenant_key', j #>> '{usage,tenant_key}', '') FROM to_jsonb(OLD) j WHERE TG_TABLE_SCHEMA = 'weir'
        ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$function$;
REVOKE ALL ON ROUTINE weir.note_release() FROM PUBLIC;

CREATE OR REPLACE TRIGGER note_release AFTER DELETE ON weir.held_rows FOR EACH ROW WHEN (NOT old.locked) EXECUTE FUNCTION weir.note_release();

CREATE OR REPLACE TRIGGER note_release AFTER DELETE ON weir.staged_rows FOR EACH ROW WHEN (old.error IS NOT NULL) EXECUTE FUNCTION weir.note_release();

CREATE OR REPLACE TRIGGER note_release AFTER DELETE ON weir.strays FOR EACH ROW EXECUTE FUNCTION weir.note_release();

CREATE OR REPLACE TRIGGER note_release AFTER DELETE ON weir.waiting_usage FOR EACH ROW WHEN (old.reason <> ALL (ARRAY['locked'::text, 'late'::text, 'pending'::text, 'posted'::text, 'moving'::text])) EXECUTE FUNCTION weir.note_release();

CREATE OR REPLACE TRIGGER note_release AFTER UPDATE OF held ON weir.windows FOR EACH ROW WHEN (old.held IS NOT NULL AND new.held IS NULL) EXECUTE FUNCTION weir.note_release();
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
DROP TRIGGER IF EXISTS note_release ON weir.windows;

DROP TRIGGER IF EXISTS note_release ON weir.waiting_usage;

DROP TRIGGER IF EXISTS note_release ON weir.strays;

DROP TRIGGER IF EXISTS note_release ON weir.staged_rows;

DROP TRIGGER IF EXISTS note_release ON weir.held_rows;

DROP ROUTINE IF EXISTS weir.note_release();

DROP TABLE IF EXISTS weir.releases;
-- +goose StatementEnd
