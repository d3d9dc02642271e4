CREATE TRIGGER attend_removed AFTER DELETE ON weir.deliveries FOR EACH ROW WHEN (old.attention)
        EXECUTE FUNCTION weir.end_attention();
