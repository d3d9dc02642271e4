-- Postgres parses WHEN for every statement, so it is as short as it can be.
CREATE TRIGGER check_moved BEFORE UPDATE ON weir.deliveries FOR EACH ROW WHEN (new.fast_path = old.fast_path)
        EXECUTE FUNCTION weir.check_delivery();

ALTER TABLE weir.deliveries ENABLE ALWAYS TRIGGER check_moved;
