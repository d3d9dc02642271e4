-- weir.stage() makes its rows well formed, and sets open itself.
CREATE TRIGGER check_added BEFORE INSERT ON weir.deliveries FOR EACH ROW WHEN (new.open IS NULL)
        EXECUTE FUNCTION weir.check_delivery();

ALTER TABLE weir.deliveries ENABLE ALWAYS TRIGGER check_added;
