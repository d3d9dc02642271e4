-- Scratch space of one transaction: the summed events whose value differs from their usage. The causes are:
--
--   vanished          there is usage, but no row with its key and time
--   repriced          a lookup or new settings may explain the difference
--   late_price        the looked-up value was NULL when the row was written
--   earlier_settings  those billed nothing for the row
--   earlier_unit      those billed five times its value or more, which a lower price hardly explains
--   new_unit          weir.hold_new_unit is about to take most of its usage back
--   moved_column      a part of its quantity was in a column that those didn't read
--   differs           nothing explains it
CREATE UNLOGGED TABLE weir.row_differences (
    pass       uuid NOT NULL,
    key        text COLLATE "C" NOT NULL,
    at         timestamptz NOT NULL,
    tenant_key text COLLATE "C",
    dimensions jsonb,
    value      numeric NOT NULL,                                             -- what the row says
    lacking    numeric NOT NULL,                                             -- its value less its usage: negative if too much was billed
    offered    numeric,                                                      -- what an earlier pass has set aside for it
    cause      text NOT NULL,
    payers     jsonb                                                         -- if too much was billed, to whom: [{tenant_key, dimensions, value}]
);
