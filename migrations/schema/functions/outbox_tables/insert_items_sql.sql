-- Returns the INSERT of a move, for the rows of weir.items_sql in weir_wanted. It leaves out each item that is there
-- already, live or packed, or that an earlier key_version may have sent. Its caller notices that, and has those rows compared.
--
-- weir.outbox itself looks for a packed item only if the payload's time is old. A new event under a key that was used before
-- has a new time, so a move looks up every item that could have been packed: those have a value.
CREATE OR REPLACE FUNCTION weir.insert_items_sql(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
AS $function$
DECLARE
    marks    constant boolean := entry.settings ? 'set';
    only_new text;
BEGIN
    -- A row that was created after the settings were applied has no earlier item. The day allows for any clock and zone.
    IF entry.earlier_prefixes <> '{}' AND weir.keys_may_recur(entry) AND weir.overlapping_entry(entry) IS NULL
       AND (marks OR weir.creation_column(entry) IS NOT NULL) THEN
        only_new := format($sql$
               AND CASE WHEN may_repeat OR row_created_at BETWEEN %L AND now() + interval '1 day' THEN true
                        ELSE (weir.recognise_item(weir_wanted, %L, %L, %L)).verdict = 'new' END$sql$,
            entry.configured_at + interval '1 day', weir.reference_prefix(entry), entry.earlier_prefixes, marks);
    END IF;
    RETURN format($sql$
            INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                                     destination_account, payload, order_key, traceparent, due_at, row_created_at)
            SELECT exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                   destination_account, payload, order_key, traceparent, due_at, row_created_at
              FROM weir_wanted
             WHERE CASE WHEN EXISTS (SELECT FROM weir.packed_identities) AND payload ? 'value' AND EXISTS (
                             SELECT FROM (SELECT weir.identity(tenant_key, subject_kind, subject_ref, exporter, destination_account,
                                                               mode, mapping_version) OFFSET 0) i (identity),
                                         weir.packed_entry(i.identity))
                        THEN NOT weir.repeats_packed(weir_wanted) ELSE true END%s
                ON CONFLICT DO NOTHING$sql$, only_new);
END
$function$;
