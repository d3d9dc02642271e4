-- Records what one statement on a followed table bills, or sets it aside. It returns the number of readings.
--
-- olds and news have the readings of the rows before and after the statement, in the same order. olds is NULL for new
-- rows, and news for deleted ones. After a change of the settings, earlier_olds and earlier_news have what the earlier
-- settings read, under the same subscripts. handling is one of:
--
--   usual     the application has written the rows, and all rules apply
--   approved  a person or a relay has decided to bill them
--   moving    a data migration has written them, which bills nothing
--   a reason of weir.waiting_usage, such as loaded: all usage is set aside for that reason
--
-- NEITHER THIS FUNCTION NOR THOSE THAT IT CALLS MAY FAIL, since they run in the application's transaction. They catch
-- no error: a block that did would take a subtransaction's id for each statement. Those that it calls rely on its search
-- path, since setting their own would slow down each write.
CREATE OR REPLACE FUNCTION weir.record_changes(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[] DEFAULT NULL::weir.reading[], earlier_news weir.reading[] DEFAULT NULL::weir.reading[])
 RETURNS integer
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    kind text := (olds[1]).kind; -- the meters of a table are all spans, all counters or all events
    old  weir.reading;
BEGIN
    IF olds IS NULL THEN
        PERFORM weir.record_new_rows(source, coalesce(news, '{}'), moment, handling);
    ELSIF news IS NULL THEN
        IF kind = 'span' THEN -- each ends now, also where it waits
            FOREACH old IN ARRAY olds LOOP
                PERFORM weir.record_span(old, moment, 'deleted');
                CONTINUE WHEN (old.until > moment) IS NOT TRUE;
                UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('until', moment)
                 WHERE usage ->> 'key' = old.key COLLATE "C"
                   AND NOT (usage ? 'compared' AND (usage ->> 'until')::timestamptz < moment); -- an earlier run has its end
            END LOOP;
        ELSIF handling <> 'moving' THEN -- deleting an event or a counter refunds nothing
            INSERT INTO weir.deleted_rows (at, source, meter, key, tenant_key, dimensions, value)
            SELECT coalesce(date_trunc('second', r.period_start), r.at),
                   record_changes.source, r.meter, r.key, r.tenant_key, r.dimensions, nullif(r.value, 0)
              FROM unnest(olds) r
             WHERE r.kind IN ('sum', 'count', 'period_counters') AND NOT r.paused AND weir.measurable(r, lenient => true)
               AND (r.value <> 0 OR r.tenant_key IS NULL) AND r.at IS NOT NULL
               AND (r.at >= r.began - interval '1 day' OR EXISTS (
                    SELECT FROM weir.followed_meters m WHERE m.source = record_changes.source AND mapping ->> 'reinserted' = 'replaces'));
        END IF;
    ELSIF kind = 'span' THEN
        PERFORM weir.record_changed_spans(source, olds, news, moment, handling, earlier_olds, earlier_news);
    ELSIF kind LIKE '%counters' THEN
        PERFORM weir.record_changed_counters(source, olds, news, moment, handling, earlier_olds);
    ELSE
        PERFORM weir.record_changed_events(source, olds, news, moment, handling, earlier_olds, earlier_news);
    END IF;
    RETURN coalesce(cardinality(news), cardinality(olds), 0);
END
$function$;
