CREATE TRIGGER note_release AFTER DELETE ON weir.escaped_rows FOR EACH ROW WHEN (old.what = 'dropped')
        EXECUTE FUNCTION weir.note_release();
