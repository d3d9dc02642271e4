CREATE TRIGGER note_view AFTER INSERT OR DELETE ON weir.subscriptions FOR EACH ROW EXECUTE FUNCTION weir.note_view();
