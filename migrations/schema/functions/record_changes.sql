-- Records what rows of a followed table bill, or sets it aside. olds and news have their readings in the same order;
-- olds is NULL for new rows, and news for deleted ones. hold is a reason to set all aside, or '' if all are meant.
-- It returns how many readings there are.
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
    entries weir.reading[];
    billed  weir.reading[];
    aged    jsonb; -- for each meter, how many events of over a day ago this transaction has written
BEGIN
    FOR i IN 1..coalesce(cardinality(news), cardinality(olds), 0) LOOP
        n := news[i];
        IF olds IS NULL THEN
            entries := entries || n;
        ELSE
            o := olds[i];
            CONTINUE WHEN o = n;
            IF o.kind <> 'span' THEN
                CONTINUE WHEN news IS NULL;
                FOREACH n IN ARRAY coalesce(weir.difference(o, n, moment), '{}') LOOP
                    entries := entries || n;
                END LOOP;
            ELSIF news IS NULL THEN
                PERFORM weir.record_span(o, moment, true);
                UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('until', moment)
                 WHERE usage ->> 'key' = o.key COLLATE "C" AND o.until > moment;
                CONTINUE;
            ELSE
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
        IF coalesce(n.until, n.at) < moment - interval '24 hours' THEN
            CONTINUE WHEN hold IS NOT NULL OR coalesce(n.until, n.at) < n.began OR n.kind LIKE '%counters';
            aged := coalesce(aged, nullif(current_setting('weir.aged', true), '')::jsonb, '{}');
            aged[n.meter] := coalesce(aged[n.meter]::int, 0) + 1;
        END IF;
    END LOOP;
    IF aged IS NOT NULL THEN
        PERFORM set_config('weir.aged', aged::text, true);
    END IF;

    FOREACH n IN ARRAY coalesce(entries, '{}') LOOP
        IF n.kind LIKE '%counters' AND hold IS DISTINCT FROM '' THEN
            n.at := moment;
        END IF;
        CONTINUE WHEN (n.kind <> 'span' OR olds IS NULL) AND (n.value IS NULL
                   OR n.value = 0 AND n.kind NOT IN ('max', 'unique', 'last', 'time_weighted')
                   OR n.at >= '2000-01-01Z' AND coalesce(n.until, n.at) < n.began);
        n.reason := CASE
            WHEN n.value IS NOT NULL AND NOT weir.recordable(n) THEN 'invalid'
            WHEN hold IS NOT NULL THEN nullif(hold, '')
            WHEN aged[n.meter]::int >= 1000 AND coalesce(n.until, n.at) < moment - interval '24 hours' THEN 'old'
            ELSE n.reason END;
        IF n.reason IS NOT NULL THEN
            INSERT INTO weir.waiting_usage (source, meter, reason, usage)
            VALUES (source, n.meter, n.reason, to_jsonb(n));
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
