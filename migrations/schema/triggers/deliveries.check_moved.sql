-- One call for a statement: a call for each row would make a batch dearer.
CREATE TRIGGER check_moved AFTER UPDATE ON weir.deliveries REFERENCING NEW TABLE AS written FOR EACH STATEMENT
        EXECUTE FUNCTION weir.check_deliveries();

ALTER TABLE weir.deliveries ENABLE ALWAYS TRIGGER check_moved;
