-- Records what rows of a followed table bill, or sets it aside. olds and news have their readings in the same order;
-- olds is NULL for new rows, and news for deleted ones. hold is a reason to set all aside, '' if all are meant, or
-- 'moving' for the spans of a data migration. It returns how many readings there are.
--
-- IT MUST NOT FAIL, and catches no error: a block that did would take a subtransaction's id for each statement.
CREATE OR REPLACE FUNCTION weir.record_changes(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, hold text)
 RETURNS integer
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    o       weir.reading;
    n       weir.reading;
    changes weir.reading[];
    entries weir.reading[];
    totals  numeric[]; -- for an entry that is the difference of a row of other settings, that row's new value
    entry   int := 0;
    billed  weir.reading[];
    lookup  jsonb;
    day_ago timestamptz := moment - interval '24 hours';
    aged    jsonb; -- for each meter, how many older events this session has written since the time under ''
BEGIN
    FOR i IN 1..coalesce(cardinality(news), cardinality(olds), 0) LOOP
        n := news[i];
        IF olds IS NULL THEN
            IF n.at < n.began AND n.kind <> 'span' AND hold IS NULL THEN
                n.began := CASE WHEN NOT weir.is_new_row(source, n, true) THEN n.began END;
            END IF;
            entries := entries || n;
        ELSE
            o := olds[i];
            CONTINUE WHEN o = n;
            IF o.kind <> 'span' THEN
                CONTINUE WHEN news IS NULL;
                IF o.at < o.began AND weir.is_new_row(source, o, false) THEN
                    o.began := NULL;
                    n.began := NULL;
                END IF;
                changes := weir.difference(o, n, moment);
                CONTINUE WHEN changes IS NULL;
                FOREACH n IN ARRAY changes LOOP -- the old reading may not be what was billed
                    IF n.kind IN ('sum', 'count') OR n.kind LIKE '%counters' AND o.value IS NULL THEN
                        n.reason := coalesce((
                            SELECT CASE WHEN n.kind IN ('sum', 'count') THEN CASE WHEN o.at < remapped_at THEN 'remapped' END
                                        WHEN remapped_at IS NOT NULL OR mapping ->> 'where' <> 'true' THEN 'reset' END
                              FROM weir.followed_meters f
                             WHERE (f.source, meter) = (record_changes.source, n.meter)), n.reason);
                    END IF;
                    entries := entries || n;
                    IF n.reason = 'remapped' AND cardinality(changes) = 1 THEN
                        totals[cardinality(entries)] := n.value + coalesce(o.value, 0);
                    END IF;
                END LOOP;
            ELSIF news IS NULL THEN
                PERFORM weir.record_span(o, moment, true);
                UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('until', moment)
                 WHERE usage ->> 'key' = o.key COLLATE "C" AND o.until > moment;
                CONTINUE;
            ELSE
                IF o.until > o.began AND o.until < moment - interval '90 days' AND o.value <> 0 AND weir.recordable(o) THEN
                    DELETE FROM weir.spans WHERE (meter, key) = (o.meter, o.key); -- as weir.review_rows does
                    CONTINUE WHEN n.tenant_key IS NULL;
                    n.began := o.until;
                    INSERT INTO weir.waiting_usage (source, meter, reason, usage, was)
                    SELECT source, n.meter, 'unknown', jsonb_build_object('tenant_key', o.tenant_key), to_jsonb(o)
                     WHERE (hold = 'moving' OR n.at >= o.until OR n.until >= o.until
                            AND (o.tenant_key, o.value, o.at) = (n.tenant_key, n.value, n.at)) IS NOT TRUE;
                END IF;
                DELETE FROM weir.waiting_usage WHERE usage ->> 'key' = o.key COLLATE "C" AND meter = o.meter;
                UPDATE weir.spans SET key = n.key, seen = seen || jsonb_build_object('key', n.key)
                 WHERE (meter, key) = (o.meter, o.key) AND o.key <> n.key
                   AND NOT EXISTS (SELECT FROM weir.spans WHERE (meter, key) = (n.meter, n.key));
                IF n.tenant_key IS NULL THEN -- anonymised
                    SELECT max(seen ->> 'tenant_key'), coalesce(max(seen ->> 'value')::numeric, n.value)
                      INTO n.tenant_key, n.value
                      FROM weir.spans WHERE (meter, key) = (n.meter, n.key);
                END IF;
                entries := entries || n;
            END IF;
        END IF;
        IF coalesce(n.until, n.at) < day_ago THEN
            CONTINUE WHEN hold IS NOT NULL OR coalesce(n.until, n.at) < n.began OR n.kind LIKE '%counters' OR n.value = 0;
            aged := coalesce(aged, nullif(current_setting('weir.aged', true), '')::jsonb);
            IF ((aged ->> '')::timestamptz > now() - interval '1 hour') IS NOT TRUE THEN
                aged := jsonb_build_object('', now());
            END IF;
            aged[n.meter] := coalesce(aged[n.meter]::int, 0) + 1;
            IF aged[n.meter]::int >= 1000 THEN -- a backfill is held for as long as it runs
                aged[''] := to_jsonb(now());
            END IF;
        END IF;
    END LOOP;
    IF aged IS NOT NULL THEN
        PERFORM set_config('weir.aged', aged::text, false);
    END IF;

    FOREACH n IN ARRAY coalesce(entries, '{}') LOOP
        entry := entry + 1;
        IF n.kind LIKE '%counters' AND hold IS DISTINCT FROM '' THEN
            n.at := moment;
        END IF;
        CONTINUE WHEN (n.kind <> 'span' OR olds IS NULL) AND (n.value IS NULL
                   OR n.value = 0 AND n.kind NOT IN ('max', 'unique', 'last', 'time_weighted')
                   OR n.at >= '2000-01-01Z' AND coalesce(n.until, n.at) < n.began);
        lookup := CASE WHEN n.reason LIKE '{%' THEN n.reason END;
        n.reason := CASE
            WHEN hold IS NOT NULL THEN nullif(hold, '')
            WHEN coalesce(n.until, n.at) < day_ago AND (aged[n.meter]::int >= 1000 OR n.began IS NULL AND olds IS NULL)
            THEN 'old'
            WHEN lookup IS NULL THEN n.reason END;
        IF n.value IS NOT NULL AND NOT weir.recordable(n) THEN
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, data)
            VALUES (source, n.meter, 'invalid', to_jsonb(n), CASE WHEN n.tenant_key IS NULL THEN lookup END);
        ELSIF n.reason <> 'moving' THEN
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, was)
            VALUES (source, n.meter, n.reason, to_jsonb(n), CASE n.reason WHEN 'remapped' THEN to_jsonb(totals[entry]) END);
        ELSIF n.kind = 'span' THEN
            PERFORM weir.record_span(n, moment, false);
        ELSE
            billed := billed || n;
        END IF;
    END LOOP;
    IF billed IS NOT NULL THEN
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, meter, value, at, dimensions, key FROM unnest(billed);
    END IF;
    RETURN cardinality(coalesce(news, olds));
END
$function$;
