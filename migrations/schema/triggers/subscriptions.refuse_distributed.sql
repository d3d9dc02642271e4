CREATE TRIGGER refuse_distributed BEFORE INSERT ON weir.subscriptions FOR EACH ROW
        EXECUTE FUNCTION weir.refuse_distributed();
