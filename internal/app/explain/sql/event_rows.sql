-- Begins a statement with the counted rows of the relation %[1]s, which is the source $6. The arrays $1 to $5 have a book's
-- number, a tenant, a meter, and the first and last time of each window. %[2]s is the row's xmin, if it has one.
--
-- No index leads to a tenant's rows, so this reads all that are kept.
WITH claims AS MATERIALIZED (
    SELECT book, tenant_key, meter, range_agg(tstzrange(first_at, last_at, '[]')) AS times
      FROM unnest($1::int[], $2::text[], $3::text[], $4::timestamptz[], $5::timestamptz[]) w (book, tenant_key, meter, first_at, last_at)
     GROUP BY 1, 2, 3
), counted AS (
    SELECT c.book, u.*
      FROM (SELECT tenant_key::text COLLATE "C" AS tenant_key, meter::text COLLATE "C" AS meter, at, value::numeric AS value,
                   dimensions, key::text COLLATE "C" AS key, %[2]s AS written_in
              FROM %[1]s
             WHERE tenant_key = ANY ($2) AND meter = ANY ($3)
               AND at BETWEEN (SELECT min(lower(times)) FROM claims) AND (SELECT max(upper(times)) FROM claims)
               AND pg_visible_in_snapshot(xact, (SELECT snapshot FROM weir.cursors WHERE source = $6))
               AND pg_visible_in_snapshot(xact, (SELECT since FROM weir.cursors WHERE source = $6)) IS NOT TRUE
               AND (tenant_key::text COLLATE "C", meter::text COLLATE "C", at, value::numeric)
                   NOT IN (SELECT tenant_key, meter, at, value FROM weir.large_events WHERE state <> 'billed')
            OFFSET 0) u
      JOIN claims c ON (c.tenant_key, c.meter) = (u.tenant_key, u.meter) AND u.at <@ c.times
)
