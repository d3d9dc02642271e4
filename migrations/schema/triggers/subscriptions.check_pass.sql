CREATE TRIGGER check_pass AFTER UPDATE OF snapshot ON weir.subscriptions FOR EACH ROW
        EXECUTE FUNCTION weir.check_pass();
