CREATE TRIGGER check_pass AFTER UPDATE OF snapshot ON weir.cursors FOR EACH ROW WHEN (new.source <> 'usage')
        EXECUTE FUNCTION weir.check_pass();
