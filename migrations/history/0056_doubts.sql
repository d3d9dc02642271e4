-- +goose NO TRANSACTION
-- +goose Up

-- After a failover, a sender may use an identifier again for other content.
ALTER TABLE weir.inbox
    ADD COLUMN IF NOT EXISTS digest bytea; -- SHA-256 of the content; NULL: the consumer has given none

-- +goose StatementBegin
-- Records that a consumer handles a message, and returns whether it is the first to do so. Fails if the identifier has
-- come with other content before.
CREATE OR REPLACE FUNCTION weir.receive(consumer text, message_id text, content bytea) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
BEGIN
    INSERT INTO weir.inbox (consumer, message_id, digest) VALUES (receive.consumer, receive.message_id, sha256(content))
        ON CONFLICT DO NOTHING;
    IF FOUND THEN
        RETURN true;
    END IF;
    IF EXISTS (SELECT FROM weir.inbox i WHERE i.consumer = receive.consumer AND i.message_id = receive.message_id AND i.digest <> sha256(content)) THEN
        RAISE EXCEPTION 'weir.receive: % has handled message % with other content', consumer, message_id
            USING ERRCODE = 'WR001', HINT = 'The sender''s database may have lost commits. Compare both messages, and correct the effect.';
    END IF;
    RETURN false;
END
$$;
-- +goose StatementEnd
REVOKE EXECUTE ON FUNCTION weir.receive FROM PUBLIC;

-- A person may confirm an item that is in doubt.
ALTER TABLE weir.proofs
    DROP CONSTRAINT IF EXISTS proofs_to_state_check,
    ADD CONSTRAINT proofs_to_state_check CHECK (to_state IN ('accepted', 'pending', 'rejected', 'quarantined', 'confirmed')) NOT VALID;
ALTER TABLE weir.proofs VALIDATE CONSTRAINT proofs_to_state_check;
