-- WHEN is evaluated without a call, so claims and acceptances never run the function.
CREATE TRIGGER attend_added AFTER INSERT ON weir.deliveries FOR EACH ROW WHEN (new.attention)
        EXECUTE FUNCTION weir.attend();
