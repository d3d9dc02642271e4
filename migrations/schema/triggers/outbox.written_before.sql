CREATE TRIGGER written_before BEFORE INSERT ON weir.outbox FOR EACH ROW
        WHEN (current_setting('weir.twins', true) = 'omit') EXECUTE FUNCTION weir.omit_repeat();
