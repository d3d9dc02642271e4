CREATE TRIGGER note_release AFTER DELETE ON weir.staged_rows FOR EACH ROW WHEN (old.error IS NOT NULL)
        EXECUTE FUNCTION weir.note_release();
