CREATE TRIGGER round AFTER INSERT ON weir.usage FOR EACH ROW WHEN (scale(new.value) > 20)
        EXECUTE FUNCTION weir.round_usage();
