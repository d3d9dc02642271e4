-- Returns the hash of an item's seven identity columns, the same as weir.stage() computes.
CREATE OR REPLACE FUNCTION weir.identity(tenant_key text, subject_kind text, subject_ref text, exporter text, destination_account text, mode text, mapping_version text)
 RETURNS bytea
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE
RETURN sha256(decode(replace(((((((((((((tenant_key || ''::text) || subject_kind) || ''::text) || subject_ref) || ''::text) || exporter) || ''::text) || destination_account) || ''::text) || mode) || ''::text) || mapping_version), '\'::text, '\\'::text), 'escape'::text));
