-- Returns the condition for a draft: a row of an outbox table that is neither pending nor marked, so that an UPDATE may yet
-- make it pending. It knows a mark by a constant, or by a value where pending asks for NULL. With any other mark, all rows
-- that aren't pending count as drafts. It is NULL if there can be none, or if rows have no order.
CREATE OR REPLACE FUNCTION weir.draft_sql(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    assignment constant text := $$(?:^|,)\s*(?:(\w+)|"(\w+)")\s*=\s*(?:('[^']*'|\d+|true|false|null)(?:::[\w."]+)?\s*(?=,|$))?$$;
    pending    constant text := entry.settings ->> 'pending';
    marked     text;
BEGIN
    IF pending = 'true' OR entry.settings ->> 'order_key' = 'NULL' THEN
        RETURN NULL;
    ELSIF entry.settings ? 'set' AND pending ~* '^\s*(\w+|"\w+")\s+is\s+null\s*$' THEN -- any value is the mark
        RETURN NULL;
    END IF;
    SELECT string_agg(CASE WHEN part[3] IS NOT NULL
                           THEN format('%I::text IS NOT DISTINCT FROM %s::%s::text', attname, part[3], format_type(atttypid, atttypmod))
                           WHEN pending ~* format('\m%s"?\s+is\s+null', attname)
                           THEN format('%I IS NOT NULL', attname) END, ' AND ' ORDER BY attnum)
      INTO marked
      FROM regexp_matches(entry.settings ->> 'set', assignment, 'gi') part
      JOIN pg_attribute ON attrelid = to_regclass(entry.relation) AND attname = coalesce(lower(part[1]), part[2])::name
     WHERE weir.mentions(pending, attname);
    RETURN format(E'((%s\n) OR %s) IS NOT TRUE', pending, coalesce(marked, 'false'));
END
$function$;
