-- Returns the ids of the items in the lanes $2 that have the subject_ref $1, as far as their identities can be guessed. $3 is
-- their tenant, or '' for any, and $4 has the kinds of items that are no events.
--
-- An identity also has a tenant and a route: a kind, lane, account, mode and mapping version. Each customer's latest items
-- show those, and the indexes of customers lead to them. Every known tenant is also tried with the most common routes.
WITH RECURSIVE unpacked (hash) AS (
    SELECT 2147483648 -- above all hashes
     UNION ALL
    SELECT (SELECT %[2]s::bigint FROM weir.outbox o WHERE %[1]s AND %[2]s < c.hash ORDER BY %[2]s DESC LIMIT 1)
      FROM unpacked c
     WHERE c.hash IS NOT NULL
), packed (hash) AS (
    SELECT 2147483648
     UNION ALL
    SELECT (SELECT hashtext(customer)::bigint FROM weir.packs WHERE hashtext(customer) < c.hash ORDER BY hashtext(customer) DESC LIMIT 1)
      FROM packed c
     WHERE c.hash IS NOT NULL
), seen AS MATERIALIZED (
    SELECT DISTINCT *
      FROM (SELECT latest.*
              FROM unpacked c, LATERAL (
                   SELECT tenant_key, subject_kind, exporter COLLATE "default", destination_account, mode, mapping_version
                     FROM weir.outbox o
                    WHERE %[1]s AND %[2]s = c.hash
                    ORDER BY inserted_at DESC
                    LIMIT 5) latest
             UNION ALL
            SELECT latest.*
              FROM packed c, LATERAL (
                   SELECT tenant_key, subject_kind, exporter COLLATE "default", destination_account, mode, mapping_version
                     FROM weir.packs
                    WHERE hashtext(customer) = c.hash
                    ORDER BY inserted_until DESC
                    LIMIT 5) latest) i
     WHERE exporter = ANY ($2::text[]) AND subject_kind <> ALL ($4::text[])
), routes AS (
    SELECT subject_kind, exporter, destination_account, mode, mapping_version
      FROM seen
     GROUP BY 1, 2, 3, 4, 5
     ORDER BY count(*) DESC
     LIMIT CASE WHEN $3::text = '' THEN 4 END
), tenants (tenant_key) AS (
    SELECT $3 WHERE $3 <> ''
     UNION
    SELECT tenant_key FROM seen WHERE $3 = ''
     UNION
    SELECT tenant_key COLLATE "default" FROM weir.customers WHERE $3 = ''
), guesses AS MATERIALIZED (
    SELECT weir.identity(tenant_key, subject_kind, $1, exporter, destination_account, mode, mapping_version) AS identity
      FROM (SELECT * FROM seen WHERE $3 = '' UNION SELECT * FROM tenants, routes) g
)
SELECT id FROM weir.items_by_identity(ARRAY(TABLE guesses))
