-- +goose NO TRANSACTION
-- +goose Up

-- What ON CONFLICT DO NOTHING passes over in silence must be an exact repetition, even where somebody wants it otherwise.
-- jsonb's own hash is made for hash joins: whoever may insert can write a payload that has the hash of another's, come first,
-- and have that one's usage vanish. So it is SHA-256 of the payload's text.
--
-- Payloads that jsonb calls equal stay so: their texts differ in nothing but the zeros at the end of a number (1.50). These are
-- taken off, outside of strings; most payloads have none. The expression stands here in full, since a producer may not execute functions of the schema.
DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_payload_key;
CREATE UNIQUE INDEX CONCURRENTLY outbox_payload_key ON weir.outbox (identity, sha256(decode(replace(
    CASE WHEN payload::text COLLATE "C" ~ '\.[0-9]*0[],}]'
         THEN regexp_replace(payload::text COLLATE "C", '("(?:[^"\\]|\\.)*")|\.0+(?![0-9])|(\.[0-9]*[1-9])0+(?![0-9])', '\1\2', 'g')
         ELSE payload::text END, '\', '\\'), 'escape')));
DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_intent_key;
