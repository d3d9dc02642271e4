-- Lists what a person must know before weir.configure_outbox_tables applies these settings: which rows would begin to
-- move, go to other lanes, count as repeats or get a payload that can't be sent, and which would stop.
CREATE OR REPLACE FUNCTION weir.outbox_tables_to_confirm(settings jsonb)
 RETURNS TABLE(subscription text, change text)
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "IntervalStyle" TO 'postgres'
AS $function$
#variable_conflict use_variable
DECLARE
    given     jsonb;
    stored    weir.outbox_tables;
    entry     weir.outbox_tables;
    same_rows boolean;
    counted   record;
    faults    text[];
BEGIN
    FOR subscription, given IN SELECT * FROM jsonb_each(settings) ORDER BY 1 LOOP
        entry := weir.resolve_outbox_table(subscription, given);
        stored := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
        same_rows := (stored.relation, stored.settings -> 'pending', stored.settings -> 'set')
                     IS NOT DISTINCT FROM (entry.relation, given -> 'pending', given -> 'set');
        IF stored.name IS NOT NULL
           AND (given ->> 'key' <> coalesce(stored.settings ->> 'key', '')
                OR EXISTS (SELECT
                             FROM jsonb_to_recordset(stored.settings -> 'items') was (name text, subject_ref text)
                             JOIN jsonb_to_recordset(given -> 'items') item (name text, subject_ref text) USING (name)
                            WHERE item.subject_ref <> coalesce(was.subject_ref, ''))) THEN
            change := format('With the new key or subject_ref of subscriptions.%s, a row that equals an earlier one is %s '
                             'AND NEVER SENT. That includes rows that can''t become items (now %s), and the rows that wait '
                             'behind them. If a sequence was restarted, raise key_version instead.',
                             subscription, CASE WHEN given ? 'set' THEN 'MARKED' ELSE 'DELETED' END,
                             (SELECT count(*) FROM weir.held_rows h WHERE h.subscription = stored.name AND NOT h.locked));
            RETURN NEXT;
        END IF;
        -- An item whose rows and payload stay as they are has been checked before.
        faults := array_remove(ARRAY(
            SELECT weir.check_payloads(entry, item)
              FROM jsonb_array_elements(given -> 'items') item
             WHERE NOT (same_rows AND stored.settings -> 'items' @> jsonb_build_array(jsonb_build_object(
                            'name', item -> 'name', 'lane', item -> 'lane', 'where', item -> 'where', 'payload', item -> 'payload')))), NULL);
        -- A further item that takes all rows can lose none.
        CONTINUE WHEN same_rows AND faults = '{}'
            AND (given ->> 'unmatched' = 'skip' AND stored.settings ->> 'unmatched' IS DISTINCT FROM 'skip') IS NOT TRUE
            AND NOT EXISTS (SELECT
                              FROM jsonb_to_recordset(stored.settings -> 'items') was (name text, lane text, "where" text)
                              FULL JOIN jsonb_to_recordset(given -> 'items') item (name text, lane text, "where" text)
                                   USING (name, lane, "where")
                             WHERE item.name IS NULL OR was.name IS NULL AND item."where" <> 'true');
        counted := weir.count_pending(entry, NULL);
        change := format('Send the pending rows of %s to %s, and %s them.', entry.relation,
                         (SELECT string_agg(DISTINCT 'the lane ' || (item ->> 'lane'), ' and ')
                            FROM jsonb_array_elements(given -> 'items') item),
                         CASE WHEN given ? 'set' THEN 'mark' ELSE 'delete' END);
        RETURN NEXT;
        change := concat_ws(' ',
            CASE counted.pending WHEN 1 THEN '1 row is pending now.' ELSE counted.pending || ' rows are pending now.' END,
            'By ' || entry.time_column || ', the oldest is ' || date_trunc('second', now() - counted.oldest)
                  || ' old, and the newest ' || date_trunc('second', now() - counted.newest) || '.',
            CASE WHEN counted.pending > 0 THEN 'If some were sent already, narrow subscriptions.' || subscription || '.pending.' END);
        RETURN NEXT;
        RETURN QUERY SELECT subscription, weir.describe_pending(entry, settings);
        RETURN QUERY SELECT subscription, unnest(faults);
        CONTINUE WHEN same_rows;
        change := 'Has your old relay stopped? If both it and weir send a row, the row arrives twice, and its destination '
                  'counts it twice.';
        RETURN NEXT;
    END LOOP;
    RETURN QUERY
    SELECT t.name::text COLLATE "default",
           format('Stop moving the rows of %s for subscriptions.%s. Pending rows stay in that table. Rows that weir has '
                  'already moved are still sent.',
                  t.relation, t.name) COLLATE "default"
      FROM weir.outbox_tables t
     WHERE NOT settings ? t.name
     ORDER BY t.name;
END
$function$;
