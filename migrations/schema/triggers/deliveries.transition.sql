-- The last line of defence: no statement of a person, and no rare one of a relay, takes an edge that the machine doesn't have.
CREATE TRIGGER transition AFTER UPDATE ON weir.deliveries FOR EACH ROW WHEN (new.fast_path = old.fast_path)
        EXECUTE FUNCTION weir.check_transition();
