-- Triggers fire in the order of their names. This one follows stage, which inserts the rows that it updates.
CREATE TRIGGER stage_removed AFTER INSERT ON weir.outbox REFERENCING NEW TABLE AS inserted FOR EACH STATEMENT
        EXECUTE FUNCTION weir.hold_removed();
