-- +goose Up
-- TRUNCATE removes edges as DELETE does, so it leaves the same requests.
-- +goose StatementBegin
CREATE FUNCTION weir.note_edges() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_RELID <> 'weir.edges'::regclass THEN
        RAISE EXCEPTION 'weir.note_edges() belongs to weir.edges alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    INSERT INTO weir.flushes (tenant_key, edge) SELECT tenant_key, at FROM weir.edges;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.note_edges FROM PUBLIC;

CREATE TRIGGER note_all BEFORE TRUNCATE ON weir.edges EXECUTE FUNCTION weir.note_edges();
