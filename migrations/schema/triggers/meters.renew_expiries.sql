CREATE TRIGGER renew_expiries AFTER INSERT OR UPDATE OF expire_after ON weir.meters FOR EACH ROW
        EXECUTE FUNCTION weir.renew_expiries();
