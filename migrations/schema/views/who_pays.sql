-- The rows of usage.customers_query. Relays copy them into weir.customers.
CREATE VIEW weir.who_pays AS SELECT * FROM weir.query_customers() c;
