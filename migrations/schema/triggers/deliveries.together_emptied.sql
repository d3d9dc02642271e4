CREATE TRIGGER together_emptied AFTER TRUNCATE ON weir.deliveries FOR EACH STATEMENT
        EXECUTE FUNCTION weir.keep_together();
