-- Triggers fire in the order of their names. This one comes late, so that no other changes or skips the row afterwards.
CREATE TRIGGER write_delivery BEFORE INSERT ON weir.outbox FOR EACH ROW EXECUTE FUNCTION weir.stage();

ALTER TABLE weir.outbox ENABLE ALWAYS TRIGGER write_delivery;
