CREATE TRIGGER name BEFORE INSERT ON weir.windows FOR EACH ROW WHEN (new.origin IS NULL)
        EXECUTE FUNCTION weir.name_window();
