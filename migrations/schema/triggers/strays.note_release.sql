CREATE TRIGGER note_release AFTER DELETE ON weir.strays FOR EACH ROW EXECUTE FUNCTION weir.note_release();
