ALTER TABLE weir.inbox
    ADD COLUMN IF NOT EXISTS digest bytea;
COMMIT;

-- A person may confirm an item that is in doubt.
ALTER TABLE weir.proofs
    DROP CONSTRAINT IF EXISTS proofs_to_state_check,
    ADD CONSTRAINT proofs_to_state_check CHECK (to_state IN ('accepted', 'pending', 'rejected', 'quarantined', 'confirmed')) NOT VALID;
COMMIT;

ALTER TABLE weir.proofs VALIDATE CONSTRAINT proofs_to_state_check;
