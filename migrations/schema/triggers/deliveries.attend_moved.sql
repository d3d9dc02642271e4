CREATE TRIGGER attend_moved AFTER UPDATE ON weir.deliveries FOR EACH ROW WHEN (old.attention OR new.attention)
        EXECUTE FUNCTION weir.attend();
