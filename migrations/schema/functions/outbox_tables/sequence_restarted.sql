-- Reports whether the sequence of an outbox table gives keys that weir has moved before. keys are those of a page, which
-- MUST HAVE BEEN READ BEFORE this call.
--
-- A low key proves nothing: its row may have committed late, or have been set back to pending. But after a restart,
-- either the sequence is below the highest moved key, or it has given that key to another row. In the second case,
-- weir.recognise_item can judge each row by itself, unless the items are gone: a move compares only the rows that its
-- INSERT leaves out.
CREATE OR REPLACE FUNCTION weir.sequence_restarted(entry weir.outbox_tables, keys text[])
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    drawn      constant bigint := weir.last_drawn(to_regclass(entry.key_sequence));
    highest    constant bigint := entry.moved_keys -> 'highest';
    unknown    boolean; -- the row with the highest key is pending, and neither an item nor its time shows it as moved
BEGIN
    -- The signs pass while the held rows keep their old keys.
    IF EXISTS (SELECT FROM weir.held_rows h WHERE h.subscription = entry.name AND h.error = (SELECT weir.restart_error(entry))) THEN
        RETURN true;
    ELSIF highest IS NULL
          OR NOT EXISTS (SELECT FROM unnest(keys) key WHERE CASE WHEN key ~ '^[0-9]+$' THEN key::numeric <= least(highest, drawn) END) THEN
        RETURN false;
    ELSIF drawn < highest THEN
        RETURN true;
    END IF;

    EXECUTE format($sql$
        SELECT EXISTS (
            SELECT FROM %s
             WHERE %s = $1 AND (%s
                   ) AND NOT EXISTS (
                   SELECT FROM (%s) i
                    WHERE weir.precise_time(i.row_created_at) = $2
                       OR EXISTS (SELECT FROM weir.by_identity(weir.identity(i.tenant_key, i.subject_kind, i.subject_ref, i.exporter,
                                                                            i.destination_account, i.mode, i.mapping_version))
                                  OFFSET 0)
                       OR EXISTS (SELECT FROM weir.packed_by_identity(ARRAY[weir.identity(
                                              i.tenant_key, i.subject_kind, i.subject_ref, i.exporter,
                                              i.destination_account, i.mode, i.mapping_version)]))))$sql$,
        entry.relation, entry.key, entry.settings ->> 'pending', weir.items_sql(entry, 'now()'))
       INTO unknown USING highest, (entry.moved_keys ->> 'created_at')::timestamptz;
    RETURN unknown;
EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
    RETURN false; -- the move holds the row that the settings fail for
END
$function$;
