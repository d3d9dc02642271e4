-- +goose Up

-- The history of items: what came of each attempt. No delivery depends on it. A relay adds the row before it settles
-- the item, and nobody changes it. An attempt has two rows if its item was taken over although it had an outcome.
CREATE TABLE weir.attempts (
    item_id          bigint NOT NULL,                        -- weir.outbox.id
    lease_token      bigint NOT NULL,                        -- of the claim
    claimed_at       timestamptz,                            -- NULL if it is lost
    at               timestamptz NOT NULL DEFAULT clock_timestamp(), -- when the outcome was recorded, or the item taken over
    number           integer NOT NULL,                       -- 1, 2, … for each item; those in a gap were removed
    seconds          real NOT NULL DEFAULT 0,                -- that the call took; 0 without a call
    may_have_arrived boolean NOT NULL,
    outcome          text COLLATE "C" NOT NULL,              -- lost: the lease expired, and the item was claimed again
    exporter         text COLLATE "C" NOT NULL,
    relay            text NOT NULL,                          -- as in weir.deliveries.lease_owner
    code             text NOT NULL DEFAULT '',
    detail           text NOT NULL DEFAULT '',               -- sanitised, at most 200 characters
    provider_ref     text NOT NULL DEFAULT '',

    CONSTRAINT attempts_pkey PRIMARY KEY (item_id, lease_token, outcome),
    CONSTRAINT attempts_outcome_check CHECK (outcome IN ('accepted', 'retry', 'uncertain', 'rejected', 'quarantined', 'lost')),
    CONSTRAINT attempts_claimed_check CHECK ((outcome = 'lost') = (claimed_at IS NULL))
);
CREATE INDEX attempts_lane_idx ON weir.attempts (exporter, at);

-- +goose StatementBegin
-- A relay that was killed records nothing, so the claim that takes its item over does. That claim must neither fail
-- nor wait for the sake of history.
CREATE FUNCTION weir.note_takeover() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.note_takeover() is for weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    BEGIN
        LOCK TABLE weir.attempts IN ROW EXCLUSIVE MODE NOWAIT;
        INSERT INTO weir.attempts (item_id, lease_token, number, may_have_arrived, outcome, exporter, relay)
        SELECT OLD.id, OLD.lease_token, coalesce(max(number) FILTER (WHERE lease_token = OLD.lease_token), max(number) + 1, 1),
               true, 'lost', OLD.exporter, OLD.lease_owner
          FROM weir.attempts
         WHERE item_id = OLD.id;
    EXCEPTION WHEN OTHERS THEN
        RAISE WARNING 'weir.attempts: the takeover of item % is not recorded: %', OLD.id, SQLERRM;
    END;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.note_takeover FROM PUBLIC;

-- +goose StatementBegin
-- Whoever could read items reads their history, and whoever could settle them writes it.
DO $$
DECLARE
    statement text;
BEGIN
    FOR statement IN
        SELECT format('GRANT %s ON weir.attempts TO %s', CASE a.privilege_type WHEN 'UPDATE' THEN 'INSERT, DELETE' ELSE 'SELECT' END, a.grantee::regrole)
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE c.oid = 'weir.deliveries'::regclass AND a.privilege_type IN ('SELECT', 'UPDATE') AND a.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE statement;
    END LOOP;
END
$$;
-- +goose StatementEnd

-- Only claims set lease_token, so settles don't even evaluate the condition.
CREATE TRIGGER taken_over AFTER UPDATE OF lease_token ON weir.deliveries FOR EACH ROW
    WHEN (OLD.lease_owner IS NOT NULL) EXECUTE FUNCTION weir.note_takeover();
