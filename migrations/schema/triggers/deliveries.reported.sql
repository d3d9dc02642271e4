CREATE TRIGGER reported AFTER UPDATE OF accepted_at ON weir.deliveries FOR EACH STATEMENT
        EXECUTE FUNCTION weir.apply_reports();
