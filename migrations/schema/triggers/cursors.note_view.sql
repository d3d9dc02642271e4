CREATE TRIGGER note_view AFTER DELETE ON weir.cursors FOR EACH ROW WHEN (old.source <> 'usage')
        EXECUTE FUNCTION weir.note_view();
