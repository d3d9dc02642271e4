-- Returns an entry's column moved_keys as it is after the items with these ids. Its fields are:
--
--   highest     the highest key among the moved rows that the sequence had given
--   at          when that row was moved
--   created_at  that row's creation time, if it has one
--   undrawn_at  when a row was last moved whose key the sequence hadn't given
--
-- A move passes only its last row's items, and not every move does. So highest may be a little behind, which hides only
-- a sequence that is set back by as little.
CREATE OR REPLACE FUNCTION weir.moved_keys(entry weir.outbox_tables, ids bigint[])
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix   constant text := weir.reference_prefix(entry);
    drawn    constant bigint := weir.last_drawn(to_regclass(entry.key_sequence));
    item     record;
BEGIN
    SELECT key, o.inserted_at, o.row_created_at
      INTO item
      FROM (SELECT subject_ref, inserted_at, row_created_at FROM weir.outbox WHERE id = ANY (ids) AND quarantine_reason IS NULL
             UNION ALL
            SELECT subject_ref, inserted_at, row_created_at FROM weir.packed(ids)) o,
           LATERAL (SELECT substring(substr(o.subject_ref, length(prefix) + 1) FROM '^[0-9]+')::numeric) k (key)
     WHERE starts_with(o.subject_ref, prefix)
     ORDER BY key > drawn, key DESC
     LIMIT 1;
    IF item.key > drawn THEN
        RETURN entry.moved_keys || jsonb_build_object('undrawn_at', item.inserted_at);
    ELSIF item.key <= drawn AND item.key > coalesce((entry.moved_keys -> 'highest')::bigint, -1) THEN
        RETURN entry.moved_keys || jsonb_build_object('highest', item.key, 'at', item.inserted_at, 'created_at', item.row_created_at);
    END IF;
    RETURN entry.moved_keys;
END
$function$;
