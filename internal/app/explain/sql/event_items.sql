-- Follows items.sql. Returns the items in the order of their usage, with the columns of an entry. What 0.12.0 has merged
-- has lost its own reference.
SELECT at, 0, id, exporter, mode, customer, meter, feature, kind, fate, first_attempt_at, tenant_key, subject_kind,
       CASE WHEN merged THEN '' ELSE subject_ref END, CASE WHEN NOT merged THEN identity END, value::text,
       coalesce(dimensions::text, ''), '', ''
  FROM items
 ORDER BY at, id
