CREATE TRIGGER together_emptied AFTER TRUNCATE ON weir.outbox FOR EACH STATEMENT EXECUTE FUNCTION weir.keep_together();
