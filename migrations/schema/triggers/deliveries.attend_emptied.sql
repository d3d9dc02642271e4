CREATE TRIGGER attend_emptied AFTER TRUNCATE ON weir.deliveries FOR EACH STATEMENT EXECUTE FUNCTION weir.end_attention();
