-- Returns the query for the items of one row of an outbox table, to be joined laterally. since is SQL for the latest time
-- at which the row is known not to have been pending. may_repeat says that the row may go if the item is there already.
-- Otherwise its key may recur, and weir.recognise_item decides. Only a payload for a billing provider gets the entry's time
-- zone: a message is sent as it was written.
CREATE OR REPLACE FUNCTION weir.items_sql(entry weir.outbox_tables, since text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix  constant text := weir.reference_prefix(entry);
    repeats constant boolean := NOT weir.keys_may_recur(entry);
    created constant text := CASE WHEN NOT repeats THEN quote_ident(weir.creation_column(entry)) END;
    items   text;
BEGIN
    SELECT string_agg(format(
               E'SELECT %L::text AS exporter, %L::text AS mode, %L::text AS mapping_version,
                        (%s\n)::text AS tenant_key, (%s\n)::text AS subject_kind, (%s\n)::text AS subject_ref,
                        (%s\n)::text AS destination_account, (%s\n)::jsonb AS payload, (%s\n)::text AS order_key,
                        (%s\n)::text AS traceparent, least(greatest(%s, %s), now()) AS due_at,
                        %s::timestamptz AS row_created_at, %L::boolean AS may_repeat
                  WHERE (%s\n)',
               item ->> 'lane', item ->> 'mode', item ->> 'mapping_version', item ->> 'tenant_key', item ->> 'subject_kind',
               coalesce(item ->> 'subject_ref', format(E'%L || (%s\n)::text || %L', prefix, entry.key, item ->> 'suffix')),
               item ->> 'destination_account',
               format(CASE WHEN item ? 'for_provider' THEN E'weir.with_time_zone((%s\n)::jsonb)' ELSE '%s' END, item ->> 'payload'),
               entry.settings ->> 'order_key', item ->> 'traceparent',
               -- A row without a time has most likely just arrived, unless nobody has looked for a while.
               format($$coalesce(%s, CASE WHEN %s > now() - interval '2 s' THEN now() END)$$, weir.row_time_sql(entry), since),
               since, coalesce(created, 'NULL'), repeats OR item ? 'subject_ref', item ->> 'where'), ' UNION ALL ' ORDER BY number)
      INTO items
      FROM jsonb_array_elements(entry.settings -> 'items') WITH ORDINALITY i (item, number);
    RETURN items;
END
$function$;
