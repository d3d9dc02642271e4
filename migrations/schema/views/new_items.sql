-- For an ORM's model: it takes the inserts of weir.outbox, and shows no rows. Its columns have no privileges of their own,
-- and it can't be updated, so a statement does for a producer what it does for the owner.
CREATE VIEW weir.new_items AS
SELECT NULL::bigint AS id, NULL::text AS tenant_key, NULL::text AS subject_kind, NULL::text AS subject_ref,
       NULL::text AS exporter, NULL::text AS destination_account, NULL::text AS mode, NULL::text AS mapping_version,
       NULL::jsonb AS payload, NULL::text AS order_key, NULL::text AS source, NULL::text AS traceparent,
       NULL::text AS quarantine_reason, NULL::timestamptz AS inserted_at, NULL::bytea AS identity,
       NULL::timestamptz AS due_at, NULL::timestamptz AS row_created_at
 WHERE false;
