CREATE TRIGGER unname AFTER UPDATE OF revision ON weir.windows FOR EACH ROW WHEN (old.revision = 0 AND new.revision = 1
        AND new.destination IS NULL AND new.origin <> '' AND new.brought IS NULL) EXECUTE FUNCTION weir.name_window();
