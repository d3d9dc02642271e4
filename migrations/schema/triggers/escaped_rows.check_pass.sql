CREATE TRIGGER check_pass BEFORE DELETE ON weir.escaped_rows FOR EACH ROW WHEN (old.what = 'renewed'
        AND pg_trigger_depth() = 0) EXECUTE FUNCTION weir.check_pass();
