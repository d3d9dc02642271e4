-- Returns whether a text has 1 to 100 printable characters, and no space at either end. The list of unprintable
-- characters is fixed, so the result doesn't depend on the Unicode version. The relay is stricter: it also refuses
-- characters that Unicode hasn't assigned.
CREATE OR REPLACE FUNCTION weir.short(value text)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE
 SET search_path TO 'pg_catalog', 'pg_temp'
RETURN (((length(value) >= 1) AND (length(value) <= 100)) AND (value !~~ ' %'::text) AND (value !~~ '% '::text) AND ((value COLLATE "C") !~ '[\u0001-\u001f\u007f-\u00a0\u00ad\u0600-\u0605\u061c\u06dd\u070f\u0890\u0891\u08e2\u1680\u180e\u2000-\u200f\u2028-\u202f\u205f-\u206f\u3000\ufeff\ufff9-\ufffb\ufffd-\uffff]'::text));
