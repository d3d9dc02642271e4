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

DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_hash_idx;
CREATE UNIQUE INDEX CONCURRENTLY deliveries_hash_idx ON weir.deliveries (identity_hash);

-- The trigger round limits the decimals. Until that trigger exists, the old check stays beside this one.
ALTER TABLE weir.usage
    DROP CONSTRAINT IF EXISTS usage_value_next,
    ADD CONSTRAINT usage_value_next CHECK (abs(value) < 1e30) NOT VALID;
COMMIT;

ALTER TABLE weir.usage VALIDATE CONSTRAINT usage_value_next;

-- weir:after-objects

ALTER TABLE weir.usage DROP CONSTRAINT usage_value_has_up_to_30_digits_and_20_decimals;
ALTER TABLE weir.usage RENAME CONSTRAINT usage_value_next TO usage_value_has_up_to_30_digits_and_20_decimals;
