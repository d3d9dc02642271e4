-- Returns the query for the items of one row of an outbox table, to be joined laterally. since is SQL for the latest time
-- at which the row is known not to have been pending. may_repeat says that the row may go if the item is there already.
CREATE OR REPLACE FUNCTION weir.items_sql(entry weir.outbox_tables, since text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix  constant text := weir.reference_prefix(entry);
    -- A row with a known item has come again. But a number may be a new row's if the old row was deleted and
    -- weir.sequence_restarted can't watch its sequence. For other numbers, weir.repeat_may_be_new has the last word.
    repeats constant boolean := NOT weir.keys_may_recur(entry)
                                OR (entry.settings ? 'set' OR entry.key_sequence IS NOT NULL) AND weir.twin_entry(entry) IS NULL;
    items   text;
BEGIN
    SELECT string_agg(format(
               E'SELECT %L::text AS exporter, %L::text AS mode, %L::text AS mapping_version,
                        (%s\n)::text AS tenant_key, (%s\n)::text AS subject_kind, (%s\n)::text AS subject_ref,
                        (%s\n)::text AS destination_account, (%s\n)::jsonb AS payload, (%s\n)::text AS order_key,
                        (%s\n)::text AS traceparent, least(greatest(%s, %s), now()) AS due_at,
                        %L::boolean AS may_repeat
                  WHERE (%s\n)',
               item ->> 'lane', item ->> 'mode', item ->> 'mapping_version', item ->> 'tenant_key', item ->> 'subject_kind',
               coalesce(item ->> 'subject_ref', format(E'%L || (%s\n)::text || %L', prefix, entry.key, item ->> 'suffix')),
               item ->> 'destination_account', item ->> 'payload', entry.settings ->> 'order_key', item ->> 'traceparent',
               -- A row without a time has most likely just arrived, unless nobody has looked for a while.
               format($$coalesce(%s, CASE WHEN %s > now() - interval '2 s' THEN now() END)$$, weir.row_time_sql(entry), since),
               since, repeats OR item ? 'subject_ref', item ->> 'where'), ' UNION ALL ' ORDER BY number)
      INTO items
      FROM jsonb_array_elements(entry.settings -> 'items') WITH ORDINALITY i (item, number);
    RETURN items;
END
$function$;
