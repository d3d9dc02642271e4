-- BEFORE, so that it sees the rows that ON CONFLICT skips. Triggers fire in the order of their names, so it comes late.
CREATE TRIGGER well_formed BEFORE INSERT OR UPDATE ON weir.outbox FOR EACH ROW EXECUTE FUNCTION weir.check_outbox();

ALTER TABLE weir.outbox ENABLE ALWAYS TRIGGER well_formed;
