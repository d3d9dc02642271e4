CREATE TABLE IF NOT EXISTS weir.combinations (
    mode     text COLLATE "C" NOT NULL,
    meter    text COLLATE "C" NOT NULL,
    customer text COLLATE "C" NOT NULL,
    digests  bytea[] NOT NULL,
    CONSTRAINT combinations_pkey PRIMARY KEY (mode, meter, customer)
);
COMMIT;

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
COMMIT;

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
