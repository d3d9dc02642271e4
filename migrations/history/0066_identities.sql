-- +goose NO TRANSACTION
-- +goose Up

-- The index of identities is to cover the items that are at rest too. Two of those may share a hash, if a snapshot hid
-- the first from the producer of the second. The later one gets another hash.
-- +goose StatementBegin
DO $$
DECLARE
    later bigint[] := ARRAY(
        SELECT id
          FROM (SELECT id, row_number() OVER (PARTITION BY identity_hash ORDER BY id) AS n
                  FROM weir.deliveries
                 WHERE identity_hash IS NOT NULL) d
         WHERE n > 1);
BEGIN
    IF later <> '{}' THEN
        ALTER TABLE weir.deliveries DISABLE TRIGGER transition;
        UPDATE weir.deliveries
           SET identity_hash = hashint8extended(identity_hash, id),
               from_state = state
         WHERE id = ANY (later);
        ALTER TABLE weir.deliveries ENABLE TRIGGER transition;
    END IF;
END
$$;
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_hash_idx;
CREATE UNIQUE INDEX CONCURRENTLY deliveries_hash_idx ON weir.deliveries (identity_hash);

-- The items of release 77ac999, which deliveries_identity_idx doesn't know. No producer writes to it.
DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_inherited_idx;
CREATE INDEX CONCURRENTLY deliveries_inherited_idx ON weir.deliveries (id) WHERE identity_hash IS NULL;

-- weir.round_usage() sees to the decimals, after this check.
ALTER TABLE weir.usage
    DROP CONSTRAINT usage_value_has_up_to_30_digits_and_20_decimals,
    ADD CONSTRAINT usage_value_has_up_to_30_digits_and_20_decimals CHECK (abs(value) < 1e30) NOT VALID;
ALTER TABLE weir.usage VALIDATE CONSTRAINT usage_value_has_up_to_30_digits_and_20_decimals;
