-- Ends the leases of an owner early (T16), since nobody will write their outcomes: the owner has died, or never learnt
-- of its claim. Only lease_expires_at changes, so the next claim finds an expired lease like any other, and treats the
-- item as one that may have been sent. Until that claim, the owner's token is still good.
--
-- No index has the leased items, so this reads all open items of the exporter. The array keeps Postgres from reading the
-- settled ones too, by the primary key.
UPDATE weir.deliveries d
   SET from_state = 'leased',
       lease_expires_at = clock_timestamp() + :delay_seconds * interval '1 second'
 WHERE d.id = ANY (ARRAY(
       SELECT c.id
         FROM weir.deliveries c
        WHERE c.open
          AND c.exporter = ANY (ARRAY[:exporter::text])
          AND c.lease_owner = :owner
          AND c.lease_expires_at > clock_timestamp() + :delay_seconds * interval '1 second'
          AND c.lease_expires_at > :ending_after
        ORDER BY c.exporter, c.id
          FOR UPDATE SKIP LOCKED))
   AND d.lease_owner = :owner
   AND d.state = 'leased'
   AND :at_home
RETURNING d.id
