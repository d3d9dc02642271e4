CREATE TRIGGER note_release AFTER DELETE ON weir.waiting_usage FOR EACH ROW
        WHEN (old.reason <> ALL (ARRAY['locked', 'late', 'pending', 'posted', 'moving']))
        EXECUTE FUNCTION weir.note_release();
