-- Returns what is wrong with a text that serves as a name or an id, or NULL if nothing is. The aim is that two names
-- that look the same are the same text. Package outbox has the same rule, and a test compares the two for every code
-- point.
--
-- It refuses:
--   - control characters, format characters and all other invisible ones
--   - spaces other than U+0020, and U+0020 at the start or the end
--   - U+FFFD, which a decoder puts in place of a character that it couldn't read
--   - text that isn't in Unicode normal form C
CREATE OR REPLACE FUNCTION weir.flaw(value text)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE PARALLEL SAFE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    hidden text := substring(value COLLATE "C" FROM '[\u0001-\u001f\u007f-\u00a0\u00ad\u034f\u0600-\u0605\u061c\u06dd\u070f'
        '\u0890\u0891\u08e2\u115f\u1160\u1680\u17b4\u17b5\u180b-\u180f\u2000-\u200f\u2028-\u202f\u205f-\u206f\u2800\u3000'
        '\u3164\ufe00-\ufe0f\ufeff\uffa0\ufff0-\uffff\U000110bd\U000110cd\U00013430-\U0001343f\U0001bca0-\U0001bca3'
        '\U0001d173-\U0001d17a\U000e0000-\U000e0fff]');
BEGIN
    RETURN CASE
        WHEN hidden IS NOT NULL THEN format('contains U+%s at character %s, which is invisible or looks like another character',
                                            lpad(upper(to_hex(ascii(hidden))), greatest(4, length(to_hex(ascii(hidden)))), '0'), strpos(value, hidden))
        WHEN value LIKE ' %' THEN 'begins with a space'
        WHEN value LIKE '% ' THEN 'ends with a space'
        WHEN value IS NOT NFC NORMALIZED THEN 'isn''t in Unicode normal form C'
    END;
END
$function$;
