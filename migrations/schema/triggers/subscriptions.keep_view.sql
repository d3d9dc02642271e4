CREATE TRIGGER keep_view AFTER INSERT OR DELETE ON weir.subscriptions FOR EACH ROW EXECUTE FUNCTION weir.check_pass();
