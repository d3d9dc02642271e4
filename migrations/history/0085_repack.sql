-- +goose NO TRANSACTION
-- +goose Up

-- pg_repack 1.4 misreads an index whose definition has a text that ends in a backslash, and then stops for the whole
-- database. chr(92) is the same text. One of the two indexes guards the table at all times.
DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_payload_next;
CREATE UNIQUE INDEX CONCURRENTLY outbox_payload_next ON weir.outbox (identity, sha256(decode(replace(
    CASE WHEN payload::text COLLATE "C" ~ '\.[0-9]*0[],}]'
         THEN regexp_replace(payload::text COLLATE "C", '("(?:[^"\\]|\\.)*")|\.0+(?![0-9])|(\.[0-9]*[1-9])0+(?![0-9])', '\1\2', 'g')
         ELSE payload::text END, chr(92), repeat(chr(92), 2)), 'escape')));

-- +goose StatementBegin
DO $$
BEGIN
    DROP INDEX IF EXISTS weir.outbox_payload_key;
    ALTER INDEX weir.outbox_payload_next RENAME TO outbox_payload_key;
END
$$;
-- +goose StatementEnd
