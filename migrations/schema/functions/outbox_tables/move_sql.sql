-- Returns the statements that move rows of an outbox table. $1 has the rows' numbers in a page, whose tables, places and
-- versions are $2, $3 and $4. So they find a row only as the page has seen it, and not once somebody has changed it.
-- Names begin with weir_ wherever the settings' SQL can see them.
CREATE OR REPLACE FUNCTION weir.move_sql(entry weir.outbox_tables, OUT locking text, OUT enqueueing text, OUT marking text)
 RETURNS record
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    numbers constant text := 'unnest($1) weir_number';
    chosen  constant text := 'ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number] AND xmin = ($4)[weir_number]';
    items   text;
BEGIN
    locking := format('SELECT ARRAY(SELECT weir_number FROM %s, %s WHERE %s FOR UPDATE SKIP LOCKED)',
                      numbers, entry.relation, chosen);

    SELECT string_agg(format(
               E'SELECT %s AS weir_item, %L::text AS exporter, %L::text AS mode, %L::text AS mapping_version,
                        (%s\n)::text AS tenant_key, (%s\n)::text AS subject_kind, (%s\n)::text AS subject_ref,
                        (%s\n)::text AS destination_account, (%s\n)::jsonb AS payload, (%s\n)::text AS order_key,
                        (%s\n)::text AS traceparent
                  WHERE (%s\n)',
               number, item ->> 'lane', item ->> 'mode', item ->> 'mapping_version',
               item ->> 'tenant_key', item ->> 'subject_kind',
               coalesce(item ->> 'subject_ref',
                        format(E'%L || (%s\n)::text || %L', entry.relation || ':', entry.key, item ->> 'suffix')),
               item ->> 'destination_account', item ->> 'payload', entry.settings ->> 'order_key',
               item ->> 'traceparent', item ->> 'where'), ' UNION ALL ')
      INTO items
      FROM jsonb_array_elements(entry.settings -> 'items') WITH ORDINALITY i (item, number);
    enqueueing := format($sql$
        WITH weir_wanted AS MATERIALIZED (
            SELECT weir_number, weir_items.* FROM %s, %s, LATERAL (%s) weir_items WHERE %s
        ), added AS (
            INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                                     destination_account, payload, order_key, traceparent)
            SELECT exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                   destination_account, payload, order_key, traceparent
              FROM weir_wanted
             ORDER BY weir_number, weir_item
                ON CONFLICT DO NOTHING
            RETURNING id, exporter
        )
        SELECT coalesce(array_agg(id), '{}'), coalesce(array_agg(exporter), '{}'),
               cardinality($1) - (SELECT count(DISTINCT weir_number) FROM weir_wanted),
               (SELECT count(*) FROM weir_wanted) - count(*)
          FROM added$sql$, numbers, entry.relation, items, chosen);

    -- It counts the rows that have stopped being pending. A trigger may cancel or undo the change.
    IF entry.settings ? 'set' THEN
        marking := format(E'UPDATE %s SET %s\n FROM %s WHERE %s RETURNING (%s\n) IS NOT TRUE AS gone',
                          entry.relation, entry.settings ->> 'set', numbers, chosen, entry.settings ->> 'pending');
    ELSE
        marking := format('DELETE FROM %s USING %s WHERE %s RETURNING true AS gone', entry.relation, numbers, chosen);
    END IF;
    marking := format('WITH weir_marked AS (%s) SELECT count(*) FROM weir_marked WHERE gone', marking);
END
$function$;
