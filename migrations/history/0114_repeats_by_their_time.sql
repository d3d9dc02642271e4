-- +goose Up

-- +goose StatementBegin
-- Reports whether one of these rows of an outbox table has an equal item already, and yet may be a new event.
-- new_ids are the items that the move has just made.
--
-- weir.sequence_restarted can miss a sequence that was set back. So A ROW COUNTS AS SENT BEFORE ONLY ON EVIDENCE:
--
--   - It was created before its item, and at about the time when that item became due. A time that is merely earlier
--     may be a new row's: in a zone behind UTC, or backdated.
--   - Or a marked row with a lower key was sent no later than it, so the table wasn't emptied since. But the newest
--     rows may have been deleted. So if it has a time, that must fit the lower row's, which has the same zone and clock:
--     it is after its item only if the lower row's is too, and at most a second further ahead of its item.
CREATE OR REPLACE FUNCTION weir.repeat_may_be_new(subscription text, tables oid[], places tid[], new_ids bigint[])
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    entry    constant weir.outbox_tables := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
    created  constant text := weir.creation_time_sql(entry);
    -- SQL for the times at which a row was first moved and became due, or NULLs. An item with its own subject_ref may
    -- always repeat.
    old_item constant text := format($sql$
        (SELECT min(weir_old.inserted_at) AS weir_sent_at, min(weir_old.due_at) AS weir_due_at
           FROM (%s) weir_items,
                LATERAL (SELECT o.inserted_at, coalesce(o.due_at, o.inserted_at) AS due_at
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
        old_rows := format($sql$
            EXISTS (SELECT FROM (SELECT CASE WHEN (%s
                                        ) IS NOT TRUE THEN (SELECT weir_item.weir_sent_at FROM %s weir_item) END, %s
                                   FROM %s WHERE (%s) < (%s) ORDER BY %s LIMIT 1000) weir_lower (sent_at, created_at)
                     WHERE weir_lower.sent_at <= weir_row.weir_sent_at
                       AND (weir_row.weir_created_at IS NULL
                            OR (weir_row.weir_created_at <= weir_row.weir_sent_at OR weir_lower.created_at > weir_lower.sent_at)
                               AND weir_row.weir_created_at <= weir_lower.created_at + (weir_row.weir_sent_at - weir_lower.sent_at) + interval '1 s'))$sql$,
            entry.settings ->> 'pending', old_item, created, entry.relation, key.columns, key.aliases, key.backwards);
    END IF;
    EXECUTE format($sql$
        SELECT EXISTS (
            SELECT FROM unnest($1, $2) weir_chosen (weir_table, weir_place),
                        LATERAL (SELECT weir_item.weir_sent_at, weir_item.weir_due_at, %s, %s
                                   FROM %s, LATERAL %s weir_item
                                  WHERE ctid = weir_place AND tableoid = weir_table
                                 OFFSET 0) weir_row (weir_sent_at, weir_due_at, weir_created_at, %s)
             WHERE CASE WHEN weir_sent_at IS NULL THEN false
                        WHEN weir_created_at BETWEEN weir_due_at - interval '1 minute'
                                                 AND least(weir_sent_at, weir_due_at + interval '1 minute') THEN false
                        ELSE NOT %s END)$sql$,
        created, key.columns, entry.relation, old_item, key.aliases, old_rows)
       INTO doubtful USING tables, places, new_ids;
    RETURN doubtful;
END
$function$;
-- +goose StatementEnd
