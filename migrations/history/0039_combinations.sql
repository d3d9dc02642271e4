-- +goose NO TRANSACTION
-- +goose Up

-- The combinations of dimensions that were sent to Stripe. It takes a limited number for a customer and meter, over all
-- events, so this outlives the items. A relay adds a combination before it sends its first event.
CREATE TABLE IF NOT EXISTS weir.combinations (
    mode     text COLLATE "C" NOT NULL,
    meter    text COLLATE "C" NOT NULL,                      -- Stripe's event_name
    customer text COLLATE "C" NOT NULL,                      -- Stripe's, so it stands for the account too
    digests  bytea[] NOT NULL,                               -- of each combination: 8 bytes of the SHA-256 of its jsonb

    CONSTRAINT combinations_pkey PRIMARY KEY (mode, meter, customer)
);

-- +goose StatementBegin
-- Whoever could read items reads it, and whoever could run a relay writes it.
DO $$
DECLARE
    statement text;
BEGIN
    FOR statement IN
        SELECT format('GRANT %s ON weir.combinations TO %s', CASE a.privilege_type WHEN 'UPDATE' THEN 'SELECT, INSERT, UPDATE' ELSE 'SELECT' END, a.grantee::regrole)
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE (c.oid, a.privilege_type) IN (('weir.deliveries'::regclass, 'SELECT'), ('weir.relays'::regclass, 'UPDATE'))
           AND a.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE statement;
    END LOOP;
END
$$;
-- +goose StatementEnd

-- What the latest million items have used. Only a relay knows the meter of an item that names a feature.
-- +goose StatementBegin
INSERT INTO weir.combinations (mode, meter, customer, digests)
SELECT mode, meter, customer, (array_agg(digest ORDER BY first))[1:100]
  FROM (SELECT o.mode, o.payload ->> 'meter' AS meter, o.payload ->> 'customer' AS customer, min(o.id) AS first,
               substr(sha256(convert_to((o.payload -> 'dimensions')::text, 'UTF8')), 1, 8) AS digest
          FROM weir.outbox o
          JOIN weir.deliveries d ON d.id = o.id
         WHERE o.id > (SELECT max(id) - 1000000 FROM weir.outbox)
           AND d.state IN ('accepted', 'confirmed')
           AND jsonb_typeof(o.payload -> 'dimensions') = 'object'
           AND o.payload -> 'dimensions' <> '{}'
           AND length(o.payload ->> 'meter') <= 100
           AND length(o.payload ->> 'customer') <= 100
         GROUP BY 1, 2, 3, 5) sent
 GROUP BY mode, meter, customer
    ON CONFLICT DO NOTHING;
-- +goose StatementEnd

-- An operator replaces the items of windows, and may correct what a window has emitted, but not all of its columns.
-- +goose StatementBegin
ALTER TABLE weir.outbox
    DROP CONSTRAINT IF EXISTS outbox_subject_kind_window_is_only_for_relays,
    ADD CONSTRAINT outbox_subject_kind_window_is_only_for_relays
    CHECK (subject_kind <> 'window' OR has_any_column_privilege('weir.windows', 'UPDATE')) NOT VALID;
-- +goose StatementEnd
ALTER TABLE weir.outbox VALIDATE CONSTRAINT outbox_subject_kind_window_is_only_for_relays;
