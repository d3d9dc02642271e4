-- THE ORDER MATTERS: Postgres fires keep_view before note_view, by their names.
CREATE TRIGGER keep_view AFTER INSERT OR DELETE ON weir.cursors FOR EACH ROW EXECUTE FUNCTION weir.check_pass();
