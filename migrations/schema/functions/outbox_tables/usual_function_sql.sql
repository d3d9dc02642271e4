-- Returns the function weir.usual_of_NAME, which makes the usual move in one statement: no row is locked, and each becomes
-- new items. Otherwise it changes nothing, and returns one of these causes:
--
--   unsuited   the table isn't ordered by its primary key alone: a move that is taken back erases the rows' cmin. Or it
--              has partitions or another entry, or its marks may be slow.
--   locked     another transaction has locked a row or a table
--   row        a row has changed meanwhile, has met no item's where, or is still pending after its mark
--   repeated   an item was there already, or an earlier key_version may have sent it
--   sequence   the rows may follow a restart of weir_sequence. weir_highest is the highest moved key.
--   error      any other error. It returns only the SQLSTATE, since a message may quote a row.
CREATE OR REPLACE FUNCTION weir.usual_function_sql(entry weir.outbox_tables, OUT name text, OUT arguments text, OUT body text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    id      constant regclass := to_regclass(entry.relation);
    pending constant text := format(E'FROM %s WHERE (%s\n) ORDER BY %s', entry.relation, entry.settings ->> 'pending',
                                    entry.settings ->> 'order_by');
    chosen  constant text := '(SELECT weir_table, weir_place FROM weir_wanted) weir_row WHERE ctid = weir_place AND tableoid = weir_table';
    marking text := format('DELETE FROM %s USING %s RETURNING true', entry.relation, chosen);
    key     constant text := CASE WHEN entry.key_sequence IS NULL THEN 'NULL::bigint' ELSE entry.key END;
    probing text;
    moving  text;
BEGIN
    name := 'usual_of_' || entry.name;
    arguments := 'weir_size integer, weir_until timestamptz, weir_since timestamptz, weir_highest bigint DEFAULT NULL,
        weir_sequence text DEFAULT NULL,
        OUT weir_rows integer, OUT weir_emptied boolean, OUT weir_ids bigint[], OUT weir_lanes text[], OUT weir_wasted bigint,
        OUT weir_cause text, OUT weir_error_code text';
    IF ARRAY[btrim(entry.settings ->> 'order_by')] <> ARRAY(SELECT quote_ident(k.name) COLLATE "default" FROM weir.primary_key_columns(id) k)
       OR weir.mark_calls_code(entry)
       OR (SELECT relkind = 'p' OR relhassubclass FROM pg_class WHERE oid = id)
       OR EXISTS (SELECT FROM weir.outbox_tables t WHERE t.name <> entry.name AND id = ANY (weir.with_descendants(to_regclass(t.relation)))) THEN
        -- weir.create_move_functions renews a function only if its body differs, so new arguments must show there.
        body := format($$BEGIN weir_cause := 'unsuited'; END /* %s */$$, arguments);
        RETURN;
    END IF;
    IF entry.settings ? 'set' THEN
        marking := format(E'UPDATE %s SET %s\n FROM %s RETURNING (%s\n) IS NOT TRUE',
                          entry.relation, entry.settings ->> 'set', chosen, entry.settings ->> 'pending');
    END IF;
    probing := format('SELECT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = %L::regclass AND tgtype & 24 <> 0) %s LIMIT 1',
                      entry.relation, pending);
    -- As in weir.move_sql, rows flow through one by one. One that has changed since the snapshot gets no item and no mark.
    moving := format($sql$
        WITH weir_taken AS MATERIALIZED (
            SELECT weir_table, weir_place, weir_key
              FROM (SELECT *, bool_and(clock_timestamp() < $2) OVER (ROWS UNBOUNDED PRECEDING) AS in_time
                      FROM (SELECT tableoid AS weir_table, ctid AS weir_place, %s AS weir_key %s LIMIT $1 FOR UPDATE NOWAIT) locked) timed
             WHERE in_time
        ), weir_wanted AS MATERIALIZED (
            SELECT *
              FROM weir_taken, LATERAL (SELECT weir_items.* FROM %s, LATERAL (%s) weir_items
                                         WHERE ctid = weir_place AND tableoid = weir_table OFFSET 0) weir_row
        ), weir_marked (gone) AS (%s
        ), added AS (%s
            RETURNING id, exporter
        )
        SELECT ARRAY(SELECT id FROM added), ARRAY(SELECT exporter FROM added), cardinality(ARRAY(SELECT 1 FROM weir_wanted)),
               ARRAY(SELECT weir_key::bigint FROM weir_taken), cardinality(ARRAY(SELECT 1 FROM weir_marked WHERE gone))$sql$,
        key, pending, entry.relation, weir.items_sql(entry, '$3'), marking, weir.insert_items_sql(entry));
    body := format($body$
#variable_conflict use_column
DECLARE
    weir_triggers boolean; -- on DELETE or UPDATE; NULL if no row is pending
    weir_due      integer; -- items
    weir_keys     bigint[];
    weir_gone     integer;
BEGIN
    weir_wasted := pg_stat_get_xact_blocks_fetched(%1$L::regclass);
    %2$s;
    weir_wasted := pg_stat_get_xact_blocks_fetched(%1$L::regclass) - weir_wasted;
    IF weir_triggers IS NULL THEN
        weir_rows := 0;
        weir_emptied := true;
    ELSIF weir_triggers THEN
        weir_cause := 'unsuited';
    ELSE
        %3$s;
        weir_rows := cardinality(weir_keys);
        IF weir_rows = 0 OR weir_gone <> weir_rows OR weir_due <> cardinality(weir_ids) THEN
            weir_cause := CASE WHEN weir_due <> cardinality(weir_ids) THEN 'repeated' ELSE 'row' END;
            RAISE EXCEPTION 'take the move back';
        END IF;
        weir_emptied := weir_rows < weir_size AND clock_timestamp() < weir_until;
        IF weir_keys[1] <= weir_highest THEN
            IF weir_highest = ANY (weir_keys) OR NOT weir_emptied AND weir_highest > weir_keys[weir_rows]
               OR weir_highest > weir.last_drawn(to_regclass(weir_sequence)) THEN
                weir_cause := 'sequence';
                RAISE EXCEPTION 'take the move back';
            END IF;
        END IF;
        weir_wasted := weir_wasted - weir_rows;
    END IF;
EXCEPTION WHEN OTHERS THEN
    weir_rows := NULL;
    weir_ids := NULL;
    weir_lanes := NULL;
    IF SQLSTATE IN ('55P03', '40P01') THEN -- lock_not_available, deadlock_detected
        weir_cause := 'locked';
    ELSIF weir_cause IS NULL THEN
        weir_cause := 'error';
        weir_error_code := SQLSTATE;
    END IF;
END
$body$, entry.relation, weir.prepared_sql(probing, 1, 'weir_triggers'),
        weir.prepared_sql(moving, 3, 'weir_ids, weir_lanes, weir_due, weir_keys, weir_gone'));
END
$function$;
