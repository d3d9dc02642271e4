-- Reports whether one of these rows of an outbox table has an equal item already, and yet may be a new event.
-- new_ids are the items that the move has just made.
--
-- weir.sequence_restarted can miss a sequence that was set back. So A ROW COUNTS AS SENT BEFORE ONLY ON EVIDENCE:
--
--   - It was created before its item.
--   - Or a marked row with a lower key was sent no later than it. So the table wasn't emptied since.
CREATE OR REPLACE FUNCTION weir.repeat_may_be_new(subscription text, tables oid[], places tid[], new_ids bigint[])
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    entry    constant weir.outbox_tables := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
    -- SQL for the time at which a row was first moved, or NULL. An item with its own subject_ref may always repeat.
    sent_at  constant text := format($sql$
        (SELECT min(weir_old.inserted_at)
           FROM (%s) weir_items,
                LATERAL (SELECT o.inserted_at
                           FROM weir.outbox o
                          WHERE o.identity = weir.identity(weir_items.tenant_key, weir_items.subject_kind, weir_items.subject_ref,
                                                           weir_items.exporter, weir_items.destination_account, weir_items.mode,
                                                           weir_items.mapping_version)
                            AND o.id <> ALL ($3)
                         OFFSET 0) weir_old
          WHERE starts_with(weir_items.subject_ref, %L))$sql$, weir.items_sql(entry, 'now()'), weir.reference_prefix(entry));
    key      record;
    old_rows text := 'false';
    doubtful boolean;
BEGIN
    SELECT string_agg(quote_ident(k.name), ', ' ORDER BY k.number) AS columns,
           string_agg(quote_ident(k.name) || ' DESC', ', ' ORDER BY k.number) AS backwards,
           string_agg('weir_key_' || k.number, ', ' ORDER BY k.number) AS aliases
      INTO key
      FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
    IF entry.settings ? 'set' THEN -- a whole page of pending rows may lie between
        old_rows := format(E'EXISTS (SELECT FROM (SELECT CASE WHEN (%s\n) IS NOT TRUE THEN %s END
                                                    FROM %s WHERE (%s) < (%s) ORDER BY %s LIMIT 1000) weir_lower (sent_at)
                                      WHERE weir_lower.sent_at <= weir_sent_at)',
                           entry.settings ->> 'pending', sent_at, entry.relation, key.columns, key.aliases, key.backwards);
    END IF;
    EXECUTE format($sql$
        SELECT EXISTS (
            SELECT FROM unnest($1, $2) weir_chosen (weir_table, weir_place),
                        LATERAL (SELECT %s, %s, %s FROM %s WHERE ctid = weir_place AND tableoid = weir_table
                                 OFFSET 0) weir_row (weir_sent_at, weir_created_at, %s)
             WHERE CASE WHEN weir_sent_at IS NULL OR weir_created_at <= weir_sent_at THEN false ELSE NOT %s END)$sql$,
        sent_at, weir.creation_time_sql(entry), key.columns, entry.relation, key.aliases, old_rows)
       INTO doubtful USING tables, places, new_ids;
    RETURN doubtful;
END
$function$;
