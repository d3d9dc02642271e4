-- weir.stage() makes its rows well formed, and an enqueue doesn't pay for reading them again.
CREATE TRIGGER check_added AFTER INSERT ON weir.deliveries REFERENCING NEW TABLE AS written FOR EACH STATEMENT
        WHEN (pg_trigger_depth() = 0) EXECUTE FUNCTION weir.check_deliveries();

ALTER TABLE weir.deliveries ENABLE ALWAYS TRIGGER check_added;
