-- +goose NO TRANSACTION
-- +goose Up

-- The identity of a window's item can be guessed. A producer that took it, and left its transaction open, would stop the
-- counting of everybody's usage. So the kind is for those who may write to weir.windows.
-- +goose StatementBegin
ALTER TABLE weir.outbox
    DROP CONSTRAINT IF EXISTS outbox_subject_kind_window_is_only_for_relays,
    ADD CONSTRAINT outbox_subject_kind_window_is_only_for_relays
    CHECK (subject_kind <> 'window' OR has_table_privilege('weir.windows', 'UPDATE')) NOT VALID;
-- +goose StatementEnd
ALTER TABLE weir.outbox VALIDATE CONSTRAINT outbox_subject_kind_window_is_only_for_relays;
