CREATE TRIGGER expire BEFORE INSERT ON weir.levels FOR EACH ROW WHEN (new.expiry IS NULL)
        EXECUTE FUNCTION weir.expire_level();
