CREATE TRIGGER note_release AFTER DELETE ON weir.held_rows FOR EACH ROW WHEN (NOT old.locked)
        EXECUTE FUNCTION weir.note_release();
