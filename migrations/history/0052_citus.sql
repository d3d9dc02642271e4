-- +goose Up

-- +goose StatementBegin
-- Refuses a cursor for a view of a table that Citus manages. A cursor finds rows by the ids of this server's
-- transactions, and such a table has those of other servers. Citus gives each of its tables this trigger.
CREATE FUNCTION weir.refuse_distributed() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    added jsonb := to_jsonb(NEW);
    other text;
BEGIN
    IF to_regproc('pg_catalog.citus_truncate_trigger') IS NULL THEN
        RETURN NEW;
    END IF;
    SELECT b.name INTO other
      FROM weir.tables_behind(coalesce('source_' || (added ->> 'source'), 'subscription_' || (added ->> 'name')),
                              'weir_' || coalesce(added ->> 'name', 'xact')) b
      JOIN pg_trigger g ON g.tgrelid = b.id AND g.tgfoid = to_regproc('pg_catalog.citus_truncate_trigger');
    IF FOUND THEN
        RAISE EXCEPTION 'weir can''t follow %, which Citus manages: its rows are on other servers', other
            USING ERRCODE = 'feature_not_supported', HINT = 'Call the functions of schema weir_citus where you write the rows: see docs/citus.md.';
    END IF;
    RETURN NEW;
END
$$;
-- +goose StatementEnd

CREATE TRIGGER refuse_distributed BEFORE INSERT ON weir.cursors FOR EACH ROW WHEN (NEW.source <> 'usage') EXECUTE FUNCTION weir.refuse_distributed();
CREATE TRIGGER refuse_distributed BEFORE INSERT ON weir.subscriptions FOR EACH ROW EXECUTE FUNCTION weir.refuse_distributed();
