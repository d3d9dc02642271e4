-- Returns the message for a payload field that is missing or empty (how). The message lists up to three unknown keys of
-- the payload, in case one of them is a misspelling of the field.
CREATE OR REPLACE FUNCTION weir.missing_field_message(payload jsonb, field text, how text)
 RETURNS text
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE
 SET search_path TO 'pg_catalog', 'pg_temp'
RETURN ((format('no_%s: %s is %s: '::text, field, field, how) || CASE field WHEN 'customer'::text THEN 'need Stripe''s customer, as in cus_Q1'::text WHEN 'meter'::text THEN 'need the meter''s event_name, or a feature'::text WHEN 'value'::text THEN 'need a number, or a string that holds one'::text WHEN 'timestamp'::text THEN 'need when the usage happened, as in 2026-03-01T12:00:00Z'::text WHEN 'feature'::text THEN 'need its name, or a meter'::text WHEN 'cancel'::text THEN 'need the identifier of the event'::text ELSE 'need the identifier of the event, or no such field'::text END) || COALESCE((('; is it meant by '::text || (SELECT string_agg(other.key, ', '::text ORDER BY (other.key COLLATE "C")) AS string_agg FROM (SELECT key.key FROM jsonb_object_keys(missing_field_message.payload) key(key) WHERE (((key.key COLLATE "C") ~ '^[A-Za-z0-9_.-]+$'::text) AND (length(key.key) <= 40) AND (key.key <> ALL (ARRAY['attribution'::text, 'cancel'::text, 'customer'::text, 'dimensions'::text, 'feature'::text, 'meter'::text, 'original'::text, 'original_state'::text, 'period_start'::text, 'received_at'::text, 'timestamp'::text, 'value'::text]))) ORDER BY (key.key COLLATE "C") LIMIT 3) other)) || '?'::text), ''::text));
