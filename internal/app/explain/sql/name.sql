-- Follows meters.sql, whose only tenant is a name. Returns the customers of a tenant with that name, whether there is such a
-- tenant, and whether there is such a customer.
, billed AS MATERIALIZED (
    SELECT (SELECT a.address ->> 'customer' FROM weir.address(w) a) AS customer FROM latest
     UNION ALL
    SELECT customer FROM weir.customers WHERE tenant_key = ANY ($1)
     UNION ALL
    (SELECT customer FROM weir.payers WHERE tenant_key = ANY ($1) AND customer IS NOT NULL
      ORDER BY noted_at DESC LIMIT 1)
     UNION ALL
    (SELECT NULL FROM weir.strays WHERE tenant_key = ANY ($1) LIMIT 1)
     UNION ALL
    (SELECT NULL FROM weir.written_off_strays WHERE tenant_key = ANY ($1) LIMIT 1)
)
SELECT ARRAY(SELECT DISTINCT customer FROM billed WHERE customer IS NOT NULL),
       EXISTS (SELECT FROM billed),
       EXISTS (SELECT FROM weir.customers WHERE hashtext(customer) = hashtext($1[1]) AND customer = $1[1])
       OR (SELECT true FROM weir.packs WHERE hashtext(customer) = hashtext($1[1]) AND customer = $1[1]
            ORDER BY inserted_until LIMIT 1) IS NOT NULL
       OR (SELECT true
             FROM weir.outbox o
            WHERE (o.subject_kind = 'adjustment' OR o.payload ? 'customer')
              AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END) = hashtext($1[1])
              AND o.payload ->> 'customer' = $1[1]
            ORDER BY o.inserted_at
            LIMIT 1) IS NOT NULL
