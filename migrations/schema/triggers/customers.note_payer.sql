CREATE TRIGGER note_payer AFTER INSERT OR DELETE OR UPDATE ON weir.customers FOR EACH ROW
        EXECUTE FUNCTION weir.note_payer();
