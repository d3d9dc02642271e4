-- +goose Up

-- Whoever is refused reads the constraint's name, and often nothing else: it says what is right.
-- +goose StatementBegin
ALTER TABLE weir.outbox RENAME CONSTRAINT outbox_tenant_key_check TO outbox_tenant_key_has_1_to_255_characters;
ALTER TABLE weir.outbox RENAME CONSTRAINT outbox_subject_kind_check TO outbox_subject_kind_has_1_to_63_characters;
ALTER TABLE weir.outbox RENAME CONSTRAINT outbox_subject_ref_check TO outbox_subject_ref_has_1_to_1024_characters;
ALTER TABLE weir.outbox RENAME CONSTRAINT outbox_exporter_check TO outbox_exporter_is_a_lowercase_word;
ALTER TABLE weir.outbox RENAME CONSTRAINT outbox_destination_account_check TO outbox_destination_account_has_up_to_255_characters;
ALTER TABLE weir.outbox RENAME CONSTRAINT outbox_mode_check TO outbox_mode_is_live_or_test;
ALTER TABLE weir.outbox RENAME CONSTRAINT outbox_mapping_version_check TO outbox_mapping_version_has_1_to_63_characters;
ALTER TABLE weir.outbox RENAME CONSTRAINT outbox_payload_check TO outbox_payload_is_an_object;
ALTER TABLE weir.outbox RENAME CONSTRAINT outbox_order_key_check TO outbox_order_key_has_1_to_255_characters;
ALTER TABLE weir.outbox RENAME CONSTRAINT outbox_source_check TO outbox_source_has_1_to_255_characters;
ALTER TABLE weir.outbox RENAME CONSTRAINT outbox_quarantine_reason_check TO outbox_quarantine_reason_is_a_lowercase_word;
-- +goose StatementEnd
