-- Bills a row with a start and an end as it is now. These are the rules for such rows.
-- change says what has happened to the row:
--
--   written  it was inserted or updated
--   deleted  it ends now. weir keeps its pieces, so that it goes on from there if it is restored
--   reread   it is unchanged. If a lookup or new settings give it another value, that holds from now on
--   adopted  it is unchanged, but its parent has another tenant
--   moving   a data migration has written it, which can end or start it, but changes no quantity
CREATE OR REPLACE FUNCTION weir.record_span(n weir.reading, moment timestamp with time zone, change text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    known weir.spans;
    o     weir.reading;
    piece weir.reading;
    kept  weir.reading[];
    steps weir.reading[]; -- the levels to record
    cut   timestamptz;    -- the new reading holds from here on
BEGIN
    IF change = 'reread' AND NOT weir.measurable(n, false) THEN
        RETURN;
    END IF;
    IF pg_trigger_depth() = 0 THEN
        PERFORM weir.announce_change();
    END IF;
    -- Unlike a SELECT, this takes no predicate lock.
    INSERT INTO weir.spans AS s (meter, key) VALUES (n.meter, n.key)
        ON CONFLICT (meter, key) DO UPDATE SET seen = s.seen RETURNING * INTO known;
    IF known.seen ->> 'cause' = 'deleted' AND change <> 'deleted' THEN
        known.seen_at := NULL;
        IF (known.seen ->> 'at')::timestamptz IS DISTINCT FROM n.at THEN -- another row has got its key
            known.seen := NULL;
            known.pieces := NULL;
        END IF;
    END IF;
    IF moment < now() AND moment < known.seen_at THEN -- the change has waited, and a later one is recorded
        RETURN;
    END IF;
    -- If a trigger of the application's updates a new row, weir sees that before the INSERT, whose reading is outdated.
    IF n.inserted AND pg_trigger_depth() > 0 AND known.seen_at >= statement_timestamp() THEN
        RETURN;
    END IF;
    n.inserted := NULL;
    o := weir.stored_reading(known.seen);
    IF change = 'deleted' THEN
        n := o;
        n.until := least(o.until, moment);
    ELSIF change = 'reread' THEN
        IF o.value = n.value THEN
            RETURN;
        END IF;
        n := jsonb_populate_record(n, CASE WHEN weir.measurable(o, false) THEN to_jsonb(o) - 'value' ELSE '{}' END);
        cut := moment;
    ELSIF change = 'moving' THEN
        IF o.value IS NOT NULL AND o.until > moment THEN
            n.until := least(n.until, CASE WHEN n.value IS NULL THEN moment END);
            n.value := o.value;
            n.at := o.at;
        ELSIF o.value IS NULL OR n.until > moment THEN
            n.began := moment;
            known.pieces := NULL;
        ELSE
            RETURN;
        END IF;
    END IF;
    IF n.lookup = o.lookup AND greatest(o.until, n.until) <= moment AND n.at < o.until THEN -- it ended before its parent moved
        n.tenant_key := o.tenant_key;
    END IF;
    n.kind := 'span';
    n.reason := NULL;
    n.began := greatest(n.began, o.began);
    cut := CASE
        WHEN cut IS NOT NULL THEN cut
        WHEN (o.tenant_key, o.value, o.at, o.dimensions) = (n.tenant_key, n.value, n.at, n.dimensions)
        THEN least(o.until, n.until)
        WHEN n.at >= o.until THEN n.at -- started again
        WHEN o.value IS NULL AND n.value IS NULL THEN n.until
        WHEN o.value IS NULL AND known.pieces IS NULL OR n.value IS NULL OR o.at <> n.at THEN '-infinity'
        WHEN o.until > moment THEN least(moment, n.until)
        WHEN o.tenant_key <> n.tenant_key
        THEN least((SELECT begins FROM weir.period(o.tenant_key, o.meter, moment)), n.until)
        ELSE '-infinity' END;
    FOR piece IN SELECT * FROM jsonb_populate_recordset(NULL::weir.reading, known.pieces) LOOP
        IF piece.until = cut AND cut < n.until AND piece.value = n.value AND piece.at > greatest(cut - interval '1 day', n.at) THEN
            cut := piece.at; -- an end that moves on every minute makes one piece a day
        END IF;
        IF piece.until > cut THEN
            piece.until := greatest(piece.at, cut);
            steps := steps || piece;
            steps[cardinality(steps)].at := NULL; -- its start is recorded
        END IF;
        IF piece.at < piece.until AND (n.at >= o.until) IS NOT TRUE THEN -- no later change concerns an earlier run
            kept := kept || piece;
        END IF;
    END LOOP;
    piece := n;
    piece.at := greatest(n.at, n.began, cut);
    piece.key := left(n.key, 60) || '#' || left(md5(gen_random_uuid()::text), 12);
    IF piece.at < n.until AND n.value <> 0 THEN
        steps := steps || piece;
        kept := kept || piece;
    END IF;
    INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
    SELECT tenant_key, meter, level, since, dimensions, key
      FROM unnest(steps), LATERAL (VALUES (value, at), (0, until)) l (level, since)
     WHERE since < '2200-01-01Z';
    -- A change that waits is still one of this row, even if it moves the row's start.
    IF change = 'deleted' AND NOT EXISTS (SELECT FROM weir.waiting_usage WHERE usage ->> 'key' = o.key COLLATE "C") THEN
        n.cause := 'deleted';
    END IF;
    IF change = 'deleted' AND o.key IS NULL THEN
        DELETE FROM weir.spans WHERE (meter, key) = (known.meter, known.key);
    ELSE
        INSERT INTO weir.spans (meter, key) VALUES (n.meter, n.key)
            ON CONFLICT (meter, key) DO UPDATE SET seen = to_jsonb(n), pieces = to_jsonb(kept),
                                                   seen_at = CASE WHEN change IN ('deleted', 'adopted') THEN known.seen_at ELSE moment END;
    END IF;
END
$function$;
