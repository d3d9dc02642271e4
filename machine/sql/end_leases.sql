-- Ends one owner's leases early (T16), since nobody will save their outcomes: the owner has died, or never got the
-- result of its claim. Only lease_expires_at changes, so the next claim finds an ordinary expired lease, and treats the
-- item as possibly sent. Until that claim, the owner's token is still valid.
--
-- There is no index of leased items, so this reads all open items of the exporter. Comparing exporter with an array
-- keeps Postgres from using the primary key, which would read the settled items too.

-- part: end_leases
UPDATE weir.deliveries d
   SET from_state = 'leased',
       lease_expires_at = :early_end
 WHERE d.id = ANY (ARRAY(
       SELECT d.id
         FROM weir.deliveries d
        WHERE d.open
          AND d.exporter = ANY (ARRAY[:exporter::text])
          AND d.lease_owner = :owner
          AND d.lease_expires_at > :early_end
          AND d.lease_expires_at > :ending_after
        ORDER BY d.exporter, d.id
          FOR UPDATE SKIP LOCKED))
   AND d.lease_owner = :owner
   AND d.state = 'leased'
   AND :at_home
RETURNING d.id

-- part: early_end
-- The new end of the lease. An item whose leases keep expiring may be what crashes the relays, or may be claimed
-- together with such an item. So its delay is at least a second at the fifth attempt, and doubles with each further
-- one, up to the whole lease. That keeps a crash loop from using up the item's attempts at once.
clock_timestamp() + interval '1 second' * greatest(
    :delay_seconds::float8, CASE WHEN d.from_state = 'leased' AND d.attempts >= 5 THEN 2 ^ least(d.attempts - 5, 20) END)
