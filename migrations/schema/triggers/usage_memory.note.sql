CREATE TRIGGER note AFTER UPDATE OF since ON weir.usage_memory FOR EACH ROW EXECUTE FUNCTION weir.note_memory();
