-- Returns the statements that move rows of an outbox table. $1 has the rows' numbers in a page, whose tables, places and
-- versions are $2, $3 and $4. So they find a row only as the page has seen it, and not once somebody has changed it.
-- Names begin with weir_ wherever the settings' SQL can see them.
--
-- enqueueing takes the first row, and further ones until the time $5. $6 has for each row of the page the latest time at
-- which it is known not to have been pending.
--
-- comparing does the same for rows of which some have come under a known key: see weir.recognise_item. If a row has a
-- doubtful item, all of its new items are quarantined. A table that deletes its rows gets none, so that the row is held.
-- comparing is NULL if keys can't recur, or if a known item may be another entry's.
CREATE OR REPLACE FUNCTION weir.move_sql(entry weir.outbox_tables, OUT locking text, OUT enqueueing text, OUT comparing text, OUT marking text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    numbers constant text := 'unnest($1) weir_number';
    chosen  constant text := 'ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number] AND xmin = ($4)[weir_number]';
    prefix  constant text := weir.reference_prefix(entry);
    no_time text;
    wanted  text;
BEGIN
    locking := format('SELECT ARRAY(SELECT weir_number FROM %s, LATERAL (SELECT FROM %s WHERE %s FOR UPDATE SKIP LOCKED) weir_row)',
                      numbers, entry.relation, chosen);

    -- If no setting names the column of a row's time, the application may drop it. The statement then finds this one.
    SELECT string_agg(DISTINCT ', NULL::timestamptz AS ' || quote_ident(name), '')
      INTO no_time
      FROM unnest(ARRAY[entry.time_column, weir.creation_column(entry)]) name
     WHERE NOT EXISTS (SELECT FROM jsonb_path_query(entry.settings || jsonb_build_object('key', entry.key), '$.** ? (@.type() == "string")') s
                        WHERE weir.mentions(s #>> '{}', name));
    -- Nothing here sorts, so each row is inserted before the clock is read for the next. OFFSET 0 keeps them in order.
    wanted := format($sql$
        WITH weir_taken AS MATERIALIZED (
            SELECT weir_number%s FROM %s WHERE weir_number = ($1)[1] OR clock_timestamp() < $5
        ), weir_wanted AS MATERIALIZED (
            SELECT weir_number, weir_row.*
              FROM weir_taken, LATERAL (SELECT weir_items.* FROM %s, LATERAL (%s) weir_items WHERE %s OFFSET 0) weir_row
        )$sql$, no_time, numbers, entry.relation, weir.items_sql(entry, '($6)[weir_number]'), chosen);
    enqueueing := format($sql$%s, added AS (%s
            RETURNING id, exporter, subject_ref
        )
        SELECT ARRAY(SELECT id FROM added) AS ids, ARRAY(SELECT exporter FROM added) AS lanes,
               ARRAY(SELECT weir_number FROM weir_taken) AS taken, ARRAY(SELECT weir_number FROM weir_wanted) AS wanted,
               ARRAY(SELECT exporter || ' ' || subject_ref FROM weir_wanted WHERE NOT may_repeat) AS must_be_new,
               ARRAY(SELECT exporter || ' ' || subject_ref FROM added) AS new$sql$, wanted, weir.insert_items_sql(entry));

    IF weir.keys_may_recur(entry) AND weir.overlapping_entry(entry) IS NULL THEN
        comparing := format($sql$%1$s, compared AS MATERIALIZED (
            SELECT w.*, r.*
              FROM weir_wanted w, weir.recognise_item(w, %2$L, CASE WHEN may_repeat THEN '{}' ELSE %3$L::text[] END, %4$L) r
        ), unsent AS MATERIALIZED (
            SELECT *, NOT may_repeat AND weir_number IN (SELECT weir_number FROM compared WHERE verdict = 'doubtful') AS doubtful
              FROM compared
             WHERE verdict <> 'same'
        ), added AS (
            INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, destination_account, payload,
                                     order_key, traceparent, due_at, row_created_at, subject_ref, quarantine_reason)
            SELECT exporter, mode, mapping_version, tenant_key, subject_kind, destination_account, payload,
                   order_key, traceparent, due_at, row_created_at,
                   CASE WHEN doubtful THEN free_ref ELSE subject_ref END, CASE WHEN doubtful THEN 'maybe_sent_before' END
              FROM unsent
             WHERE CASE WHEN may_repeat THEN NOT weir.repeats_packed(unsent) ELSE %4$L OR NOT doubtful END
                ON CONFLICT DO NOTHING
            RETURNING id, exporter, subject_ref
        )
        SELECT ARRAY(SELECT id FROM added) AS ids, ARRAY(SELECT exporter FROM added) AS lanes,
               ARRAY(SELECT weir_number FROM weir_taken) AS taken, ARRAY(SELECT weir_number FROM weir_wanted) AS wanted,
               ARRAY(SELECT exporter || ' ' || CASE WHEN doubtful THEN free_ref ELSE subject_ref END
                       FROM unsent WHERE NOT may_repeat) AS must_be_new,
               ARRAY(SELECT exporter || ' ' || subject_ref FROM added) AS new$sql$,
            wanted, prefix, prefix || entry.earlier_prefixes, entry.settings ? 'set');
    END IF;

    -- It lists the rows that have stopped being pending, as they are now. A trigger may cancel or undo the change.
    IF entry.settings ? 'set' THEN
        marking := format(E'UPDATE %s SET %s\n FROM %s WHERE %s RETURNING weir_number, tableoid, ctid, (%s\n) IS NOT TRUE',
                          entry.relation, entry.settings ->> 'set', numbers, chosen, entry.settings ->> 'pending');
    ELSE
        marking := format('DELETE FROM %s USING %s WHERE %s RETURNING weir_number, tableoid, ctid, true', entry.relation, numbers, chosen);
    END IF;
    marking := format('WITH weir_marked (number, relation, place, gone) AS (%s)
                       SELECT ARRAY(SELECT number FROM weir_marked WHERE gone) AS numbers,
                              ARRAY(SELECT relation FROM weir_marked) AS tables, ARRAY(SELECT place FROM weir_marked) AS places', marking);
END
$function$;
