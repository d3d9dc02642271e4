-- The setting usage.customers_query, as weir.configure has applied it. It has at most one row.
CREATE TABLE weir.customers_query (
    query     text NOT NULL,
    completed text NOT NULL                                                  -- with all the columns of weir.who_pays
);

ALTER TABLE weir.customers_query REPLICA IDENTITY FULL;
