-- What weir.new_items is for weir.outbox, this is for weir.usage. A model's primary key is event_id.
CREATE VIEW weir.new_usage AS
SELECT NULL::text AS event_id, NULL::text AS source, NULL::text AS tenant_key, NULL::text AS meter, NULL::numeric AS value,
       NULL::timestamptz AS at, NULL::jsonb AS dimensions, NULL::text AS key
 WHERE false;

-- The default tells an omitted value from NULL.
ALTER VIEW weir.new_usage ALTER COLUMN value SET DEFAULT 1;
