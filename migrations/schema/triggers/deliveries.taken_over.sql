-- Only claims set lease_token, so settles don't even evaluate the condition.
CREATE TRIGGER taken_over AFTER UPDATE OF lease_token ON weir.deliveries FOR EACH ROW WHEN (old.lease_owner IS NOT NULL)
        EXECUTE FUNCTION weir.note_takeover();
