CREATE TRIGGER replace_learnt BEFORE INSERT ON weir.edges FOR EACH ROW WHEN (new.learnt IS NULL)
        EXECUTE FUNCTION weir.replace_learnt();
