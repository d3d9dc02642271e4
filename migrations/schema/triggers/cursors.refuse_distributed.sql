CREATE TRIGGER refuse_distributed BEFORE INSERT ON weir.cursors FOR EACH ROW WHEN (new.source <> 'usage')
        EXECUTE FUNCTION weir.refuse_distributed();
