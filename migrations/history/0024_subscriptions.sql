-- +goose Up

-- A subscription turns the new rows of the view weir.subscription_NAME into items. Its cursor is a snapshot, as that of
-- raw usage.
CREATE TABLE weir.subscriptions (
    name     text COLLATE "C" PRIMARY KEY,
    snapshot pg_snapshot NOT NULL,                           -- the transactions whose rows are staged, or were there before
    items    bigint NOT NULL DEFAULT 0,                      -- enqueued in all
    skipped  bigint NOT NULL DEFAULT 0,                      -- rows that mapped to nothing
    cut_at   timestamptz NOT NULL DEFAULT now(),             -- a relay cuts every minute, also if there are no rows
    copied   boolean NOT NULL GENERATED ALWAYS AS (weir.copied(cut_at)) STORED, -- true: its transaction ids mean nothing here

    -- The column of the subscription xact would be weir_xact, which belongs to raw usage.
    CONSTRAINT subscriptions_name_is_a_lowercase_word CHECK (name ~ '^[a-z][a-z0-9_]{0,49}$' AND name <> 'xact')
);

-- Rows that the cursor has passed, until they are items. Most of them leave in the transaction in which they came.
CREATE TABLE weir.staged_rows (
    subscription text COLLATE "C" NOT NULL REFERENCES weir.subscriptions ON DELETE CASCADE,
    retry_at     timestamptz NOT NULL DEFAULT '-infinity',   -- new rows come first
    position     bigint GENERATED ALWAYS AS IDENTITY,
    key          text COLLATE "C" NOT NULL,                  -- the view's columns
    xact         xid8 NOT NULL,
    error        text,                                       -- set: the row is held, since it can't become an item

    PRIMARY KEY (subscription, retry_at, position),
    CONSTRAINT staged_rows_error_check CHECK ((error IS NULL) = (retry_at = '-infinity'))
);

-- +goose StatementBegin
-- Begins a subscription with the rows of the caller's transaction, and of all that haven't ended yet.
CREATE FUNCTION weir.subscribe(name text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    own   xid8 := pg_current_xact_id();
    ended pg_snapshot := pg_current_snapshot();
BEGIN
    IF to_regclass(format('weir.%I', 'subscription_' || name)) IS NULL THEN
        RAISE EXCEPTION 'weir.subscribe: there is no view weir.subscription_%', name
            USING ERRCODE = 'undefined_table', HINT = 'Create it first: it says which item each row becomes.';
    END IF;
    -- A snapshot doesn't list its own transaction as running.
    INSERT INTO weir.subscriptions (name, snapshot)
    SELECT subscribe.name, format('%s:%s:%s', pg_snapshot_xmin(ended), pg_snapshot_xmax(ended), string_agg(id::text, ',' ORDER BY id))::pg_snapshot
      FROM (SELECT pg_snapshot_xip(ended) UNION SELECT own WHERE own < pg_snapshot_xmax(ended)) running (id);
END
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.subscribe FROM PUBLIC;
