-- +goose NO TRANSACTION
-- +goose Up

-- The windows that begin in an hour, for weir.ledger. No statement that counts usage can choose an index on this expression.
DROP INDEX CONCURRENTLY IF EXISTS weir.windows_hour_idx;
CREATE INDEX CONCURRENTLY windows_hour_idx ON weir.windows (date_bin('1 hour', from_at, '2000-01-01 00:00:00+00'));

-- The items of the windows that begin in an hour, for weir.ledger. Other items have no entry.
DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_window_idx;
CREATE INDEX CONCURRENTLY outbox_window_idx ON weir.outbox (substring(subject_ref COLLATE "C", '/\d{4}-\d\d-\d\dT\d\d:'))
    WHERE subject_kind = 'window';

-- What was confirmed since the last audit.
DROP INDEX CONCURRENTLY IF EXISTS weir.buckets_updated_idx;
CREATE INDEX CONCURRENTLY buckets_updated_idx ON weir.buckets (updated_at);

-- The notes of weir.note_hours(). No other entry is 0.
DROP INDEX CONCURRENTLY IF EXISTS weir.ledger_changed_idx;
CREATE INDEX CONCURRENTLY ledger_changed_idx ON weir.ledger (hour) WHERE amount = 0;

-- +goose StatementBegin
-- Tells the next audit of usage in which hours windows have changed. Each transaction has notes of its own, so none waits
-- for another. Counting doesn't depend on them: if a note is missing, the audit's sums differ, and it reads all hours.
CREATE OR REPLACE FUNCTION weir.note_hours() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '50ms' SET jit = off AS $$
BEGIN
    IF TG_RELID <> 'weir.windows'::regclass THEN
        RAISE EXCEPTION 'weir.note_hours() belongs to weir.windows alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF NOT EXISTS (SELECT FROM changed) THEN
        RETURN NULL;
    END IF;
    BEGIN
        INSERT INTO weir.ledger (hour, meter, entry, amount)
        SELECT date_bin('1 hour', from_at, '2000-01-01Z'), min(meter), 'changed by ' || pg_current_xact_id(), 0
          FROM changed
         WHERE EXISTS (SELECT FROM weir.audits WHERE kind = 'usage' AND next_at > now() - interval '7 days') -- or nobody removes them
         GROUP BY 1
            ON CONFLICT DO NOTHING;
    EXCEPTION WHEN OTHERS THEN
        NULL;
    END;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.note_hours FROM PUBLIC;

CREATE OR REPLACE TRIGGER note_added AFTER INSERT ON weir.windows REFERENCING NEW TABLE AS changed
    FOR EACH STATEMENT EXECUTE FUNCTION weir.note_hours();
CREATE OR REPLACE TRIGGER note_changed AFTER UPDATE ON weir.windows REFERENCING NEW TABLE AS changed
    FOR EACH STATEMENT EXECUTE FUNCTION weir.note_hours();
CREATE OR REPLACE TRIGGER note_removed AFTER DELETE ON weir.windows REFERENCING OLD TABLE AS changed
    FOR EACH STATEMENT EXECUTE FUNCTION weir.note_hours();
