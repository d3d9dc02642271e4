-- +goose Up

-- After a failover, the hours of the lost time are compared once for each customer and meter.
ALTER TABLE weir.reconcilers
    ADD COLUMN lost_until timestamptz, -- the gaps of weir.home that had ended by then are compared
    ADD COLUMN lost_after text[];      -- in the next gap, the meter and customer that were compared last
