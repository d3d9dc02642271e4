-- Ends the leases of an owner early (T16), since nobody will write their outcomes: the owner has died, or never learnt
-- of its claim. Only lease_expires_at changes, so the next claim finds an expired lease like any other, and treats the
-- item as one that may have been sent. Until that claim, the owner's token is still good.
--
-- No index has the leased items, so this reads all open items of the exporter. The array keeps Postgres from reading the
-- settled ones too, by the primary key.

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
-- An item that loses one lease after the other may be what kills the relays, or be claimed together with that. Its wait
-- doubles, from a second at the fifth attempt to the whole lease, so a crash loop doesn't use up its attempts at once.
clock_timestamp() + interval '1 second' * greatest(
    :delay_seconds::float8, CASE WHEN d.from_state = 'leased' AND d.attempts >= 5 THEN 2 ^ least(d.attempts - 5, 20) END)
