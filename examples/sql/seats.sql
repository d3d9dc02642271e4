-- Records an account's number of seats whenever a member comes, goes or moves. See docs/billing/recording.md.
--
-- A count(*) would miss concurrent changes, so the trigger keeps the total in the account's row. The table accounts is
-- that of examples/saas.
CREATE TABLE members (id bigserial PRIMARY KEY, account_id bigint REFERENCES accounts);

BEGIN;
ALTER TABLE accounts ADD seats integer NOT NULL DEFAULT 0;
CREATE FUNCTION record_seats() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = public, pg_temp AS $$
BEGIN
    WITH changed AS (
        UPDATE accounts SET seats = seats + CASE id WHEN NEW.account_id THEN 1 ELSE -1 END
         WHERE id IN (OLD.account_id, NEW.account_id) AND OLD.account_id IS DISTINCT FROM NEW.account_id
     RETURNING id, seats)
    INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT id, 'seats', seats, clock_timestamp() FROM changed;
    RETURN NULL;
END $$;
CREATE TRIGGER seats AFTER INSERT OR UPDATE OR DELETE ON members FOR EACH ROW EXECUTE FUNCTION record_seats();
UPDATE accounts SET seats = (SELECT count(*) FROM members WHERE account_id = accounts.id);
INSERT INTO weir.usage (tenant_key, meter, value) SELECT id, 'seats', seats FROM accounts WHERE seats > 0;
COMMIT;
