-- Every preview is kept, whatever a person would do to the items.
ALTER TABLE weir.proofs DROP CONSTRAINT proofs_to_state_check,
    ADD CONSTRAINT proofs_to_state_check CHECK (to_state IN ('accepted', 'pending', 'rejected', 'quarantined'));
