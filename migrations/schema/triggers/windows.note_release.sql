CREATE TRIGGER note_release AFTER UPDATE OF held ON weir.windows FOR EACH ROW WHEN (old.held IS NOT NULL
        AND new.held IS NULL) EXECUTE FUNCTION weir.note_release();
