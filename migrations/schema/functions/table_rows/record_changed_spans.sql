-- Is the part of weir.record_changes for updated rows with a start and an end. It brings weir.spans up to the row's old
-- state. weir.record_span then bills the new one.
CREATE OR REPLACE FUNCTION weir.record_changed_spans(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    -- By these meters, an unchanged row may read otherwise than it was billed. weir.catch_up sees to the unread ones.
    drifting       text[] := ARRAY(SELECT meter FROM weir.followed_meters m WHERE m.source = record_changed_spans.source
                                      AND (remapped_at IS NOT NULL OR weir.varies(mapping) AND unread IS NULL));
    old            weir.reading;
    new            weir.reading;
    left_earlier   boolean; -- the row has left the filter of the earlier settings
    runs_again     boolean; -- its new start isn't before its old end
    only_runs_on   boolean;
    waiting        weir.waiting_usage;
    has_waited     boolean;
    is_offered     boolean;
    entries        weir.reading[];
BEGIN
    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        -- A row that excludes itself is refunded, even if a lookup or new settings have put it outside the filter before.
        left_earlier := (earlier_olds[i]).value IS NOT NULL AND (earlier_news[i]).value IS NULL;
        IF (new.excluded OR left_earlier) AND old.excluded IS NOT TRUE AND new.value IS NULL THEN
            old.value := coalesce(old.value, 0);
        END IF;
        old.excluded := new.excluded; -- neither is a change of the usage
        old.unpriced := new.unpriced;
        CONTINUE WHEN old = new AND (earlier_olds[i]).value IS NOT DISTINCT FROM (earlier_news[i]).value;
        runs_again := new.at >= old.until;

        -- weir forgets a row 90 days after its end. It can bill more time then, but can't correct the earlier time.
        IF old.until < moment - interval '90 days' AND old.until > old.began AND old.value <> 0 AND weir.recordable(old) THEN
            DELETE FROM weir.spans WHERE (meter, key) = (old.meter, old.key); -- as weir.review_rows does
            CONTINUE WHEN new.tenant_key IS NULL;
            new.began := old.until;
            only_runs_on := new.until >= old.until AND (old.tenant_key, old.value, old.at) = (new.tenant_key, new.value, new.at);
            IF (runs_again OR only_runs_on OR handling = 'moving') IS NOT TRUE THEN
                INSERT INTO weir.waiting_usage (source, meter, reason, usage, was)
                VALUES (source, new.meter, 'unknown', jsonb_build_object('tenant_key', old.tenant_key), to_jsonb(old));
            END IF;
        END IF;

        -- Only a person may bill a row's past at a price that came later.
        is_offered := false;
        IF new.meter = ANY (drifting) AND handling <> 'moving' THEN
            is_offered := weir.amend_offer(old, new, moment);
        END IF;

        -- The new state replaces one that waits. But a new run doesn't replace the end of the run before it.
        has_waited := false;
        FOR waiting IN
            DELETE FROM weir.waiting_usage
             WHERE usage ->> 'key' = old.key COLLATE "C" AND meter = old.meter AND (reason <> 'locked' OR noted_at < moment)
               AND NOT (is_offered AND usage ? 'compared')
         RETURNING *
        LOOP
            has_waited := true;
            IF runs_again AND waiting.reason IN ('late', 'locked') THEN
                PERFORM weir.record_span(weir.stored_reading(waiting.usage), moment, 'written');
            END IF;
        END LOOP;
        CONTINUE WHEN is_offered;

        -- A new price or plan isn't part of this change: it holds only from now on.
        IF new.meter = ANY (drifting) AND NOT has_waited AND new.tenant_key IS NOT NULL AND handling <> 'moving' THEN
            PERFORM weir.record_span(old, moment, 'reread');
        END IF;
        IF old.key <> new.key THEN
            DELETE FROM weir.spans WHERE (meter, key) = (new.meter, new.key) AND seen ->> 'cause' = 'deleted';
            UPDATE weir.spans SET key = new.key, seen = seen || jsonb_build_object('key', new.key)
             WHERE (meter, key) = (old.meter, old.key)
               AND NOT EXISTS (SELECT FROM weir.spans WHERE (meter, key) = (new.meter, new.key));
        END IF;
        IF new.tenant_key IS NULL THEN -- an anonymised row keeps its tenant and its value
            SELECT max(seen ->> 'tenant_key'), coalesce(max(seen ->> 'value')::numeric, new.value)
              INTO new.tenant_key, new.value
              FROM weir.spans WHERE (meter, key) = (new.meter, new.key);
        END IF;
        entries := entries || new;
    END LOOP;
    PERFORM weir.record_entries(source, entries, moment, handling, weir.late_changes_before(moment, cardinality(news)));
END
$function$;
