-- What the relay's slot reads. Only what it takes to wake a lane and to keep the counts.
CREATE PUBLICATION weir FOR TABLE weir.deliveries (id, next_attempt_at, lease_expires_at, exporter, state, from_state),
        weir.removals (id, removed);
