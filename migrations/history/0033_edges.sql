-- +goose Up
-- An edge that comes or goes changes what the periods around it owe, also if they are billed and get no more usage. It
-- leaves a request for the next cut, so whoever changes it locks no window.
ALTER TABLE weir.flushes ADD COLUMN edge timestamptz;

-- +goose StatementBegin
CREATE FUNCTION weir.note_edge() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_RELID <> 'weir.edges'::regclass THEN
        RAISE EXCEPTION 'weir.note_edge() belongs to weir.edges alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    INSERT INTO weir.flushes (tenant_key, edge)
    SELECT * FROM (VALUES (OLD.tenant_key, OLD.at), (NEW.tenant_key, NEW.at)) e (tenant_key, at) WHERE at IS NOT NULL;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.note_edge FROM PUBLIC;

CREATE TRIGGER note AFTER INSERT OR UPDATE OR DELETE ON weir.edges FOR EACH ROW EXECUTE FUNCTION weir.note_edge();
