-- Counts the times that an older item has become open: see weir.item_epoch().
CREATE SEQUENCE weir.reopenings;

-- Its value is the transaction of the latest weir.announce_change.
CREATE SEQUENCE weir.announced_change;
