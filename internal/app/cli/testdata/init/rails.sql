-- Rails with the gem Pay: no foreign keys, timestamps without a zone, and a polymorphic owner.
CREATE TABLE ar_internal_metadata (key varchar PRIMARY KEY, value varchar, created_at timestamp(6));
CREATE TABLE active_storage_blobs (id bigserial PRIMARY KEY, byte_size bigint, created_at timestamp(6));
CREATE TABLE users (id bigserial PRIMARY KEY, sign_in_count int, created_at timestamp(6));
CREATE TABLE accounts (id bigserial PRIMARY KEY, owner_id bigint, seats int, created_at timestamp(6));
CREATE TABLE pay_customers (id bigserial PRIMARY KEY, owner_type varchar, owner_id bigint, processor varchar,
    processor_id varchar, deleted_at timestamp(6), created_at timestamp(6));
CREATE TABLE pay_charges (id bigserial PRIMARY KEY, customer_id bigint, processor_id varchar, amount int,
    created_at timestamp(6));
CREATE TABLE transcriptions (id bigserial PRIMARY KEY, user_id bigint NOT NULL, account_id bigint NOT NULL,
    key varchar, dimensions varchar, audio_seconds int, retry_count int, finished_at timestamp(6),
    created_at timestamp(6), updated_at timestamp(6));
INSERT INTO accounts (id) VALUES (1), (2);
INSERT INTO pay_customers (owner_type, owner_id, processor, processor_id, deleted_at) VALUES
    ('Account', 1, 'stripe', 'cus_Old', now()), ('Account', 1, 'stripe', 'cus_Q1', NULL),
    ('Account', 2, 'fake_processor', 'x', NULL);

INSERT INTO transcriptions (user_id, account_id) VALUES (2, 1), (2, 1), (1, 2);
UPDATE transcriptions SET audio_seconds = 90, finished_at = now() AT TIME ZONE 'UTC' WHERE id > 1;
