-- Records what rows of a followed table bill, or sets it aside. olds and news have their readings in the same order;
-- olds is NULL for new rows, and news for deleted ones. hold is a reason to set all aside, '' if all are meant, or
-- 'moving' for a data migration. It returns how many readings there are. olds may go on with what the earlier settings
-- read of the old rows, and then of the new ones.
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
    total   int := coalesce(cardinality(news), cardinality(olds), 0);
    was     weir.reading; -- by the earlier settings
    becomes numeric;
    remaps  jsonb;        -- for each meter, when its settings last changed
    stale   boolean;      -- the row is a summed event of earlier settings
    refill  boolean;      -- and a new column gets what those read
    orphan  boolean;      -- its parent is gone, so only its shares know the tenant
    queued  weir.waiting_usage;
    queue   weir.waiting_usage[];
    billed  weir.reading[];
    lookup  jsonb;
    day_ago timestamptz := moment - interval '24 hours';
    late    timestamptz := moment - CASE WHEN olds IS NULL THEN interval '72 hours' ELSE '24 hours' END;
    aged    int := 0;     -- new events from before then
    shared  jsonb;        -- for each meter of sums, the time before which its events need shares
    drifts  jsonb;        -- the meters by which an unchanged row may read otherwise than it was billed
    leaves  boolean;      -- the row leaves the filter, though today it would cost nothing anyway
BEGIN
    SELECT jsonb_object_agg(meter, remapped_at) FILTER (WHERE remapped_at IS NOT NULL),
           jsonb_object_agg(meter, until) FILTER (WHERE until IS NOT NULL AND mapping ->> 'kind' IN ('sum', 'count')),
           jsonb_agg(meter) FILTER (WHERE until IS NOT NULL AND (remapped_at IS NOT NULL
                                       OR weir.varies(mapping) AND (unread IS NULL OR mapping ->> 'kind' <> 'span')))
      INTO remaps, shared, drifts
      FROM weir.followed_meters f,
           coalesce(CASE WHEN weir.has_lookup(concat_ws(' ', mapping ->> 'tenant', mapping ->> 'value', mapping ->> 'where'))
                         THEN timestamptz 'infinity' END, remapped_at) until
     WHERE f.source = record_changes.source;
    IF olds IS NOT NULL AND total <= 20 AND current_setting('weir.backdated', true) = 'true' THEN
        late := NULL;
    END IF;
    FOR i IN 1..total LOOP
        n := news[i];
        IF n.kind LIKE '%!' THEN
            n.kind := rtrim(n.kind, '!');
        END IF;
        IF olds IS NULL THEN
            IF n.at < n.began AND n.kind <> 'span' AND hold IS NULL THEN
                n.began := CASE WHEN NOT weir.is_new_row(source, n, true) THEN n.began END;
            END IF;
            IF coalesce(n.until, n.at) < late AND hold IS NULL THEN
                aged := aged + 1;
            END IF;
            entries := entries || n;
        ELSE
            o := olds[i];
            was := olds[total + i];
            becomes := (olds[2 * total + i]).value;
            IF o.kind LIKE '%!' THEN
                o.kind := rtrim(o.kind, '!');
            ELSIF n.value IS NULL AND ((news[i]).kind LIKE '%!' OR o.kind = 'span' AND was.value IS NOT NULL AND becomes IS NULL) THEN
                o.value := coalesce(o.value, 0); -- it is refunded, even if something else has put it outside the filter before
            END IF;
            CONTINUE WHEN o = n AND was.value IS NOT DISTINCT FROM becomes;
            IF o.kind <> 'span' THEN
                CONTINUE WHEN news IS NULL OR hold = 'moving' AND (n.kind NOT IN ('sum', 'count') OR o.at < o.began
                                              OR n.at < moment - interval '91 days' OR NOT weir.measurable(o, false));
                IF o.at < o.began AND weir.is_new_row(source, o, false) THEN
                    o.began := NULL;
                    n.began := NULL;
                END IF;
                stale := n.kind IN ('sum', 'count') AND coalesce(o.at, '-infinity') < (remaps ->> n.meter)::timestamptz;
                refill := stale AND was.meter IS NOT NULL AND coalesce(o.value, 0) = 0 AND was.value IS NOT DISTINCT FROM n.value;
                CONTINUE WHEN refill AND o.at < moment - interval '90 days';
                IF stale AND was.value IS DISTINCT FROM becomes
                   AND (coalesce(o.value, 0) = n.value OR o = n OR was.value IS NULL AND o.value <> 0 AND n.value <= becomes) THEN
                    -- Only the earlier settings see all of this change. It counts as far as the present ones agree.
                    o.value := coalesce(was.value, 0);
                    n.value := weir.clamp(coalesce(CASE n.value WHEN 0 THEN becomes ELSE n.value END, 0), o.value, coalesce(becomes, 0));
                END IF;
                IF o = n AND stale IS NOT TRUE THEN
                    CONTINUE;
                ELSIF n.tenant_key IS NULL AND o.tenant_key IS NOT NULL THEN -- anonymised
                    n.tenant_key := o.tenant_key;
                    n.value := greatest(o.value, n.value);
                    n.reason := NULL;
                    CONTINUE WHEN o = n AND was.value IS NOT DISTINCT FROM becomes;
                ELSIF n.kind LIKE '%counters' AND remaps ? n.meter AND coalesce(o.value, 0) = 0
                      AND (was.meter IS NULL AND o.value IS NULL OR was.value <> 0 AND (o.value IS NULL OR n.value >= was.value)) THEN
                    n.reason := 'reset'; -- a new column may be filled with what is billed
                END IF;
                CONTINUE WHEN was.at < o.began AND o.at IS NULL;
                changes := weir.difference(o, n, moment);
                CONTINUE WHEN changes IS NULL;
                IF cardinality(changes) = 1 AND changes[1].value = coalesce(n.value, 0) AND o.value <> 0 THEN
                    o.value := 0; -- it has waited as invalid
                END IF;
                -- All but a plain rise is measured by what the row has cost.
                leaves := o.value = 0 AND n.value IS NULL AND drifts ? n.meter;
                orphan := o.reason = n.reason AND (o.value <> 0 OR leaves);
                IF n.kind IN ('sum', 'count') AND (stale OR orphan OR leaves OR hold IS NOT NULL OR o.at < day_ago OR cardinality(changes) > 1
                       OR weir.clamp(o.value, 0, n.value) <> o.value OR (o.tenant_key, o.at, o.key) <> (n.tenant_key, n.at, n.key))
                   AND weir.measurable(o, stale OR orphan) AND weir.measurable(n, stale OR orphan) THEN
                    queued.meter := n.meter;
                    queued.reason := CASE WHEN hold <> '' THEN hold
                                          WHEN o.at < late AND refill IS NOT TRUE AND (changes[1].value <> 0 OR changes[2].value <> 0) THEN 'late'
                                          WHEN stale OR orphan OR n.at < n.began THEN 'pending' ELSE 'posted' END;
                    IF n.at < n.began THEN
                        n.value := NULL;
                    END IF;
                    queued.was := to_jsonb(ARRAY[o, n]) || CASE WHEN stale THEN jsonb_build_array(coalesce(to_jsonb(was), '{}'), becomes) ELSE '[]' END;
                    queued.data := to_jsonb(changes);
                    queued.usage := jsonb_build_object('key', n.key, 'tenant_key', n.tenant_key,
                                                       'value', coalesce(n.value, 0) - coalesce(o.value, 0));
                    queue := queue || queued;
                ELSE
                    FOREACH n IN ARRAY changes LOOP
                        entries := entries || n;
                    END LOOP;
                END IF;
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
                FOR queued IN DELETE FROM weir.waiting_usage
                               WHERE usage ->> 'key' = o.key COLLATE "C" AND meter = o.meter RETURNING * LOOP
                    PERFORM weir.record_span(jsonb_populate_record(o, queued.usage), moment, false)
                      WHERE queued.reason = 'late' AND n.at >= o.until; -- a new run doesn't replace that one
                END LOOP;
                IF NOT FOUND AND drifts ? n.meter AND n.tenant_key IS NOT NULL AND hold IS DISTINCT FROM 'moving' THEN
                    o.kind := 'drift';
                    PERFORM weir.record_span(o, moment, false);
                END IF;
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
    END LOOP;
    IF aged > 0 THEN -- A connection's first few don't wait, so that a test with a frozen clock sees its bill.
        aged := aged + concat(0, substring(current_setting('weir.aged', true) FROM '^[0-9]{1,2}'))::int;
        PERFORM set_config('weir.aged', least(aged, 20)::text, false), set_config('weir.backdated', (aged <= 20)::text, true);
        late := CASE WHEN aged > 20 THEN late END;
    END IF;
    IF queue IS NOT NULL THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at)
        SELECT record_changes.source, meter, reason, usage, q.was, data, moment FROM unnest(queue) q;
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, r.meter, value, at, dimensions, key
          FROM unnest(queue) q, jsonb_populate_recordset(NULL::weir.reading, data) r WHERE q.reason = 'posted' AND value <> 0;
    END IF;

    FOREACH n IN ARRAY coalesce(entries, '{}') LOOP
        IF n.kind LIKE '%counters' AND hold IS DISTINCT FROM '' THEN
            CONTINUE WHEN n.until IS NOT NULL;
            n.at := moment;
        END IF;
        CONTINUE WHEN (n.kind <> 'span' OR olds IS NULL AND hold IS DISTINCT FROM '') AND (n.value IS NULL
                   OR n.value = 0 AND n.kind NOT IN ('max', 'unique', 'last', 'time_weighted')
                   OR n.at >= '2000-01-01Z' AND coalesce(n.until, n.at) < n.began);
        lookup := CASE WHEN n.reason LIKE '{%' THEN n.reason END;
        n.reason := CASE
            WHEN hold IS NOT NULL THEN nullif(hold, '')
            WHEN coalesce(n.until, n.at) < day_ago AND n.began IS NULL AND olds IS NULL THEN 'old'
            WHEN lookup IS NULL AND n.reason IS NOT NULL THEN n.reason
            WHEN coalesce(n.until, n.at) < late AND coalesce(n.until, n.at) >= n.began THEN 'late' END;
        IF hold = 'moving' AND n.kind <> 'span' THEN -- a row that is copied may have been billed, but not a new one
            INSERT INTO weir.row_shares
            SELECT n.at, n.at, moment, (n.at < (remaps ->> n.meter)::timestamptz) IS TRUE, n.meter, n.key, NULL, n.dimensions,
                   CASE WHEN n.at < now() AND n.began IS NOT NULL THEN n.value ELSE 0 END, n.value
             WHERE n.kind IN ('sum', 'count') AND weir.recordable(n) AND n.at > moment - interval '91 days';
        ELSIF n.value IS NOT NULL AND NOT weir.recordable(n) THEN
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, data, noted_at)
            VALUES (source, n.meter, 'invalid', to_jsonb(n), CASE WHEN n.tenant_key IS NULL THEN lookup END, moment);
        ELSIF n.reason <> 'moving' THEN
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
            VALUES (source, n.meter, n.reason, to_jsonb(n) || jsonb_build_object('reason', lookup::text), moment);
        ELSIF n.kind = 'span' THEN
            n.kind := coalesce(n.reason, n.kind);
            n.reason := lookup;
            PERFORM weir.record_span(n, moment, false);
        ELSE
            billed := billed || n;
        END IF;
    END LOOP;
    IF billed IS NOT NULL THEN
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, meter, value, at, dimensions, key FROM unnest(billed);
        INSERT INTO weir.row_shares
        SELECT at, at, moment, (at < (remaps ->> meter)::timestamptz) IS TRUE, meter, key, tenant_key, dimensions, value, value
          FROM unnest(billed)
         WHERE shared IS NOT NULL AND at < (shared ->> meter)::timestamptz AND at > now() - interval '91 days';
    END IF;
    RETURN total;
END
$function$;
