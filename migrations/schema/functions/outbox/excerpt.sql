-- Returns a JSON value as text for an error message: at most 40 characters, with spaces in place of invisible ones.
CREATE OR REPLACE FUNCTION weir.excerpt(value jsonb)
 RETURNS text
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE
 SET search_path TO 'pg_catalog', 'pg_temp'
RETURN regexp_replace((CASE WHEN (length((value)::text) <= 40) THEN (value)::text ELSE ("left"((value)::text, 39) || '…'::text) END COLLATE "C"), '[\u0001-\u001f\u007f-\u00a0\u00ad\u0600-\u0605\u061c\u06dd\u070f\u0890\u0891\u08e2\u1680\u180e\u2000-\u200f\u2028-\u202f\u205f-\u206f\u3000\ufeff\ufff9-\ufffb\ufffd-\uffff]'::text, ' '::text, 'g'::text);
