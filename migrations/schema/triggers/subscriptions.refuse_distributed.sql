CREATE TRIGGER refuse_distributed BEFORE INSERT ON weir.subscriptions FOR EACH ROW WHEN (new.name IS NOT NULL)
        EXECUTE FUNCTION weir.refuse_distributed();
