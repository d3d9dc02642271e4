-- +goose Up

-- +goose StatementBegin
-- Scratch space: what a pass of the comparison has read of a followed table. It is empty between passes.
CREATE UNLOGGED TABLE IF NOT EXISTS weir.compared_rows (
    pass       uuid NOT NULL,
    at         timestamptz,
    until      timestamptz,
    seen_at    timestamptz,                                                  -- of the row in weir.spans, at the moment of reading
    inside     boolean,                                                      -- the row meets the filter
    excluded   boolean,                                                      -- its own columns keep it outside, whatever a lookup says
    key        text COLLATE "C",
    tenant_key text COLLATE "C",
    dimensions jsonb,
    value      numeric,                                                      -- NULL outside the filter
    inputs     text COLLATE "C"                                              -- of a looked-up value, a letter for each of the row's own: n is NULL, z is 0, x is other
);

-- The comparison of each followed meter with its table: the pass that is under way, and the result of the last one.
CREATE TABLE IF NOT EXISTS weir.comparisons (
    source       text COLLATE "C" NOT NULL,
    meter        text COLLATE "C" NOT NULL,
    pass         uuid,                                                       -- NULL: none is under way. It fences a relay whose pass another has taken over
    busy_until   timestamptz,                                                -- when another relay may take over
    began_at     timestamptz,                                                -- of the latest pass
    took         interval,
    settings     text,                                                       -- weir.settings_digest at that time
    basis        text,                                                       -- weir.comparison_basis at that time
    snapshot     pg_snapshot,                                                -- taken before the first row was read
    rows_from    timestamptz,                                                -- weir.usage has all usage of the rows from this time on
    read_from    timestamptz,                                                -- earlier than that while older rows lack a price
    pages        bigint,                                                     -- of the table and of weir.usage
    next_page    bigint,                                                     -- the pages below this one are still to be read
    next_time    timestamptz,                                                -- the same for times, if an index leads to them; otherwise NULL
    resumed      boolean,                                                    -- the pass began where the last one had used up its budget
    rows_read    bigint,
    rows_failed  bigint,                                                     -- the mapping's SQL fails for them
    failure      text,                                                       -- why the latest pass had no result
    failed_since timestamptz,
    compared_at  timestamptz,                                                -- when the last pass with a result began
    result       jsonb,                                                      -- the fields of follow.Result
    next_edge    timestamptz,                                                -- the next end of a billing period that isn't learnt from the provider

    CONSTRAINT comparisons_pkey PRIMARY KEY (source, meter)
);

-- What the comparison has taken back, because a row of a followed table was billed again when it was moved.
CREATE TABLE IF NOT EXISTS weir.repeated_usage (
    source      text COLLATE "C" NOT NULL,
    meter       text COLLATE "C" NOT NULL,
    key         text COLLATE "C" NOT NULL,
    at          timestamptz NOT NULL,
    tenant_key  text COLLATE "C" NOT NULL,
    dimensions  jsonb NOT NULL,
    value       numeric NOT NULL,
    taken_at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    rebilled_at timestamptz,                                                 -- when a person has undone that

    CONSTRAINT repeated_usage_pkey PRIMARY KEY (source, meter, taken_at, key, at)
);

-- Scratch space of one transaction: the summed events whose value differs from their usage. The causes are:
--
--   vanished          there is usage, but no row with its key and time
--   repriced          a lookup or new settings may explain the difference
--   late_price        the looked-up value was NULL when the row was written
--   earlier_settings  those billed nothing for the row
--   copied_row        the row has vanished, and was billed again under another key
--   differs           nothing explains it
CREATE UNLOGGED TABLE IF NOT EXISTS weir.row_differences (
    pass       uuid NOT NULL,
    key        text COLLATE "C" NOT NULL,
    at         timestamptz NOT NULL,
    tenant_key text COLLATE "C",
    dimensions jsonb,
    value      numeric NOT NULL,                                             -- what the row says
    lacking    numeric NOT NULL,                                             -- its value less its usage: negative if too much was billed
    offered    numeric,                                                      -- what an earlier pass has set aside for it
    cause      text NOT NULL,
    payers     jsonb                                                         -- if too much was billed, to whom: [{tenant_key, dimensions, value}]
);

-- What the comparison of a followed table must know about a row, and can't see in the row or in its usage.
-- Triggers only insert here, so they conflict with nobody. The notes are:
--
--   unpriced  the row is inside the filter, and its looked-up value is NULL
--   priced    that has ended, and the row was billed accordingly
--   moving    the row was written under weir.moving
--   decided   a person has dismissed the row's usage, or has undone what the comparison took back
--   level     a person has dismissed this new level of a running row
--   ahead     the row was billed over a day before its time, so its usage is trimmed early
--   changed   the row is from before billing began, and has changed
CREATE TABLE IF NOT EXISTS weir.row_notes (
    meter    text COLLATE "C" NOT NULL,
    key      text COLLATE "C" NOT NULL,
    row_at   timestamptz,                                                    -- with meter and key, names the row
    note     text COLLATE "C" NOT NULL,
    noted_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    level    numeric
);

ALTER TABLE weir.row_notes REPLICA IDENTITY FULL;

ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS upgraded_at timestamp with time zone DEFAULT now();

CREATE INDEX IF NOT EXISTS row_notes_noted_idx ON weir.row_notes (note, noted_at);

-- Begins a pass that compares a followed meter with its table, and returns its id. It returns NULL if the meter can't
-- be compared, or if another pass is under way or has begun since the one that the caller knows.
CREATE OR REPLACE FUNCTION weir.begin_comparison(name text, meter_name text, last_began timestamp with time zone)
 RETURNS uuid
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    m          weir.followed_meters;
    c          weir.comparisons;
    oldest     timestamptz := now() - interval '89 days'; -- shares and notes are kept a little longer
    dated_from timestamptz; -- the usage of later rows has the time that they have today
    trimmed    timestamptz;
BEGIN
    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (name, meter_name);
    IF NOT FOUND OR weir.comparison_obstacle(m) IS NOT NULL THEN
        RETURN NULL;
    END IF;
    INSERT INTO weir.comparisons (source, meter)
    SELECT name, meter_name WHERE NOT EXISTS (SELECT FROM weir.comparisons WHERE (source, meter) = (name, meter_name))
        ON CONFLICT DO NOTHING;
    SELECT * INTO c FROM weir.comparisons WHERE (source, meter) = (name, meter_name) FOR UPDATE SKIP LOCKED;
    IF NOT FOUND OR c.busy_until > clock_timestamp() OR c.began_at IS DISTINCT FROM last_began THEN
        RETURN NULL;
    END IF;
    DELETE FROM weir.compared_rows WHERE pass = c.pass; -- its relay has died

    dated_from := m.mapped_from;
    IF m.mapping ->> 'kind' = 'span' THEN
        c.rows_from := greatest(m.began, now() - interval '35 days');
    ELSE
        IF (m.earlier #> '{mapping,at}', m.earlier #> '{mapping,zone}') = (m.mapping -> 'at', m.mapping -> 'zone') THEN
            dated_from := m.earlier ->> 'mapped_from';
            IF c.began_at > dated_from THEN -- a pass under those settings knew the ones before them
                dated_from := least(dated_from, c.rows_from);
            END IF;
        END IF;
        SELECT max(newest) INTO trimmed FROM weir.usage_partitions WHERE emptied_at IS NOT NULL;
        c.rows_from := greatest(m.began, dated_from, trimmed + interval '24 hours', oldest);
    END IF;

    UPDATE weir.comparisons
       SET pass = gen_random_uuid(),
           busy_until = clock_timestamp() + interval '2 min',
           began_at = clock_timestamp(),
           settings = weir.settings_digest(m),
           basis = NULL,
           snapshot = pg_current_snapshot(),
           rows_from = c.rows_from,
           read_from = greatest(least(c.rows_from, (c.result #>> '{unpriced,since}')::timestamptz), m.began, oldest),
           rows_read = 0,
           rows_failed = 0
     WHERE (source, meter) = (name, meter_name)
 RETURNING pass INTO c.pass;
    RETURN c.pass;
END
$function$;
REVOKE ALL ON ROUTINE weir.begin_comparison(text,text,timestamp with time zone) FROM PUBLIC;

-- Bills the usage of followed tables that can be read by now, and looks for rows that no trigger has recorded.
--
-- Triggers record a change in its own transaction. So one statement sees a table and its recorded usage at the same
-- point, and their difference is exact without a lock. Only rows with a start and an end need one.
CREATE OR REPLACE FUNCTION weir.catch_up()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    m       weir.followed_meters;
    kind    text;
    rows    text;
    hold    text;
    missed  weir.reading[];
    trimmed timestamptz; -- weir.usage has all that was recorded later
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    PERFORM weir.find_tenants(true);
    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        kind := m.mapping ->> 'kind';
        rows := format('(SELECT r, (r).* FROM (%s) q (r))', weir.readings_sql(ARRAY[m], m.mapping ->> 'table'));
        PERFORM weir.read_again(m, '{unreadable,locked}');
        CONTINUE WHEN (m.source, m.meter) IN (SELECT source, meter FROM weir.waiting_usage WHERE columns IS NOT NULL);
        IF m.remapped_at > now() - interval '1 hour' -- the new settings may know more tenants
           AND (m.source, m.meter, 'invalid') IN (SELECT source, meter, reason FROM weir.waiting_usage) THEN
            EXECUTE format($q$
                WITH found AS (
                    DELETE FROM weir.waiting_usage w
                     USING (SELECT key, min(tenant_key) AS tenant FROM %s t GROUP BY key HAVING count(*) = 1) t
                     WHERE (source, meter, reason, usage ->> 'key') = ($1, $2, 'invalid', key)
                       AND usage ->> 'tenant_key' IS NULL AND usage ->> 'reason' IS NULL AND tenant IS NOT NULL
                 RETURNING jsonb_populate_record(NULL::weir.reading, usage || jsonb_build_object('tenant_key', tenant)) AS r, noted_at)
                SELECT weir.record_changes($1, NULL, ARRAY[r], noted_at, '') FROM found$q$, rows) USING m.source, m.meter;
        END IF;
        CONTINUE WHEN m.unread IS NULL;

        LOCK weir.usage IN ACCESS SHARE MODE;
        trimmed := (SELECT coalesce(max(newest), '-infinity') FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
        hold := CASE WHEN m.trusted_at > trimmed THEN '' ELSE 'missed' END;
        IF kind = 'span' THEN
            EXECUTE format('LOCK %s IN SHARE MODE', m.mapping ->> 'table');
            EXECUTE format('SELECT weir.end_spans($1, $2, ARRAY(SELECT key FROM %s t))', rows) USING m.source, m.meter;
            EXECUTE format($q$
                SELECT weir.record_span(jsonb_populate_record(r, '{"kind": "drift"}'), clock_timestamp(), false)
                  FROM %s t JOIN weir.spans s USING (meter, key)
                 WHERE (seen ->> 'until')::timestamptz > now() AND (seen_at < $1 OR $2 AND kind = 'span')$q$, rows)
              USING CASE WHEN lower(m.unread) < m.mapped_from THEN m.remapped_at END, weir.varies(m.mapping);
            EXECUTE format($q$
                SELECT weir.record_changes($1, array_agg(ROW(t.meter, kind, NULL, NULL, NULL, NULL, NULL, NULL, t.key,
                                                             NULL)::weir.reading), array_agg(r), clock_timestamp(),
                                           CASE WHEN seen IS NULL THEN $2 ELSE '' END)
                  FROM %s t LEFT JOIN weir.spans s USING (meter, key)
                 WHERE coalesce(until > now() OR (seen ->> 'until')::timestamptz <> until, until > began)
                   AND (seen IS NOT NULL OR value <> 0 AND ($2 = '' OR until > now() - interval '90 days'))
                 GROUP BY seen IS NULL$q$, rows)
              USING m.source, hold;
        ELSIF kind LIKE '%counters' THEN -- nobody knows what they have gained
            EXECUTE format('INSERT INTO weir.waiting_usage (source, meter, reason) SELECT $1, $2, ''unknown''
                              FROM %s t LIMIT 1', rows) USING m.source, m.meter;
        ELSIF hold = 'missed' AND kind IN ('sum', 'count') AND m.row_key !~ 'epoch FROM' THEN
            PERFORM weir.find_missed(m, m.unread * tstzrange(trimmed, NULL, '()'));
        ELSE
            FOR missed IN EXECUTE format($q$
                WITH sides AS (
                    SELECT tenant_key COLLATE "C", at, dimensions, key COLLATE "C", value, 1 AS sign FROM %s t
                     UNION ALL
                    SELECT tenant_key, at, dimensions, key, value, -1 FROM weir.usage WHERE meter = $1
                     UNION ALL
                    SELECT tenant_key, at, dimensions, key, value, -1
                      FROM weir.waiting_usage w, jsonb_populate_recordset(NULL::weir.reading,
                           CASE jsonb_typeof(data) WHEN 'array' THEN data ELSE jsonb_build_array(coalesce(usage, '{}')) END)
                     WHERE w.meter = $1 AND w.reason <> 'posted'
                ), compared AS (
                    SELECT tenant_key, at, dimensions, key, level, min(sign) = 1 AS unseen, sum(amount) AS lacking,
                           max(max(sign)) OVER own = 1 AND sum(sum(amount)) OVER own <> 0 AS differs
                      FROM sides, trim_scale(round(sign * value, 20)) amount,
                           LATERAL (SELECT CASE WHEN $2 NOT IN ('sum', 'count') THEN value END) l (level)
                     WHERE at <@ $3 AND (level IS NOT NULL OR starts_with(key, $4 || ':'))
                     GROUP BY 1, 2, 3, 4, 5
                    WINDOW own AS (PARTITION BY key)
                )
                SELECT array_agg(r)
                  FROM (SELECT ROW($1, $2, NULL, tenant_key, coalesce(level, trim_scale(round(lacking, 20) / copies)),
                                   at, NULL, dimensions, key, NULL)::weir.reading AS r, row_number() OVER () AS i
                          FROM compared, abs(CASE $2 WHEN 'count' THEN lacking ELSE 1 END) copies,
                               generate_series(1, copies)
                         WHERE CASE WHEN level IS NOT NULL THEN unseen ELSE differs OR $5 = '' AND lacking > 0 END) u
                 GROUP BY i / 50000$q$, rows)
                USING m.meter, kind, m.unread * tstzrange(CASE WHEN hold <> '' THEN trimmed END, NULL, '()'),
                      m.source, hold
            LOOP
                PERFORM weir.record_changes(m.source, NULL, missed, CASE hold WHEN '' THEN '-infinity' ELSE now() END, hold);
            END LOOP;
        END IF;
        UPDATE weir.followed_meters SET unread = NULL, trusted_at = NULL WHERE (source, meter) = (m.source, m.meter);
    END LOOP;
    PERFORM weir.measure_changes(10000);
    PERFORM weir.find_admitted(f) FROM weir.followed_meters f WHERE admitted IS NOT NULL AND unread IS NULL AND weir.is_followed(f);
END
$function$;

-- Compares the rows of a pass that have a start and an end with weir.spans, and sets two kinds of difference aside:
--
--   missed   a row that was never billed, as when its price came late
--   resized  a running row that has another level now, or has ended unseen
--
-- A row that a lookup has put outside the filter, or left without a value, goes on as it began.
CREATE OR REPLACE FUNCTION weir.compare_spans(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    by_clock  boolean := weir.reads_clock(m.mapping);
    varies    boolean := weir.varies(m.mapping) OR by_clock;
    looked_up boolean := weir.has_lookup(m.mapping ->> 'value');
BEGIN
    IF c.next_page = 0 AND NOT c.resumed AND c.rows_failed = 0 THEN -- a row that was deleted during its pass must not run on
        DELETE FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND usage ? 'compared' AND usage ->> 'until' = 'infinity'
           AND NOT EXISTS (SELECT FROM weir.compared_rows WHERE pass = c.pass AND key = usage ->> 'key');
    END IF;

    WITH notes AS (
        SELECT key, bool_or(note = 'moving') AS moving, bool_or(note = 'decided') AS decided,
               (array_agg(level ORDER BY noted_at DESC) FILTER (WHERE note = 'level'))[1] AS dismissed_level
          FROM weir.row_notes
         WHERE meter = m.meter
         GROUP BY key
    ), offers AS ( -- the latest of each row
        SELECT DISTINCT ON (1) usage ->> 'row' AS key, usage AS offer, noted_at AS offered_at
          FROM weir.waiting_usage
         WHERE (source, meter, reason) = (m.source, m.meter, 'resized')
         ORDER BY 1, noted_at DESC
    ), rows AS (
        SELECT DISTINCT ON (r.key) r.*, seen, pieces, decided, dismissed_level, u.key IS NOT NULL AS unpriced,
               CASE WHEN offered_at > s.seen_at THEN offer END AS offer
          FROM weir.compared_rows r
          LEFT JOIN weir.spans s ON (s.meter, s.key) = (m.meter, r.key)
          LEFT JOIN notes n ON n.key = r.key
          LEFT JOIN offers o ON o.key = r.key
          LEFT JOIN weir.unpriced_rows(m.meter) u ON (u.key, u.at) = (r.key, r.at)
         WHERE pass = c.pass AND tenant_key IS NOT NULL AND abs(value) < 1e29 AND moving IS NOT TRUE
           AND r.seen_at IS NOT DISTINCT FROM s.seen_at -- no trigger has seen the row since it was read
           AND NOT EXISTS (SELECT FROM weir.waiting_usage w WHERE w.meter = m.meter AND usage ->> 'key' = r.key)
    ), missed AS (
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
        SELECT m.source, m.meter, CASE WHEN at < m.upgraded_at THEN 'before_upgrade' ELSE 'missed' END,
               jsonb_build_object('meter', m.meter, 'kind', 'span', 'began', m.began, 'key', key, 'tenant_key', tenant_key,
                                  'value', value, 'at', at, 'until', until, 'dimensions', dimensions, 'compared', true,
                                  'cause', CASE WHEN unpriced THEN 'late_price' ELSE 'differs' END), clock_timestamp()
          FROM rows
         WHERE pieces IS NULL AND seen ->> 'value' IS NULL AND value <> 0 AND until > greatest(at, m.began) AND decided IS NOT TRUE
           AND (unpriced OR seen IS NULL AND NOT varies AND at >= m.mapped_from)
    ), running AS (
        SELECT key, seen, dismissed_level, coalesce(offer ->> 'level', seen ->> 'value')::numeric AS billed_level,
               CASE WHEN until > c.began_at THEN value ELSE 0 END AS level,
               greatest(least(until, c.began_at), at, (offer ->> 'at')::timestamptz, (pieces -> -1 ->> 'at')::timestamptz) AS since,
               coalesce(offer ->> 'key', CASE WHEN pieces -> -1 -> 'until' = seen -> 'until' THEN pieces -> -1 ->> 'key' END) AS piece
          FROM rows
         WHERE (seen ->> 'until')::timestamptz > now() + interval '1 hour' -- a trigger soon sees a row whose end moves on
           AND NOT by_clock
           AND (looked_up OR (seen_at < m.upgraded_at) IS NOT TRUE)        -- earlier releases didn't note weir.moving
    )
    -- The offer has the key of the piece that it would begin, so that it outlasts a change or deletion of its row.
    INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
    SELECT m.source, m.meter, 'resized',
           jsonb_build_object('row', key, 'piece', piece, 'key', left(key, 60) || '#' || left(md5(gen_random_uuid()::text), 12),
                              'tenant_key', seen -> 'tenant_key', 'dimensions', seen -> 'dimensions', 'at', since,
                              'level', level, 'value', level - billed_level), clock_timestamp()
      FROM running
     WHERE level <> billed_level AND level IS DISTINCT FROM dismissed_level;
END
$function$;
REVOKE ALL ON ROUTINE weir.compare_spans(weir.followed_meters,weir.comparisons) FROM PUBLIC;

-- Says why a followed meter can't be compared with its table, or returns NULL. The first three last; the others have
-- a problem of their own in weir doctor.
CREATE OR REPLACE FUNCTION weir.comparison_obstacle(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF m.mapping ->> 'kind' LIKE '%counters' THEN
        RETURN 'counters';
    ELSIF m.mapping ->> 'kind' NOT IN ('sum', 'count', 'span') THEN
        RETURN 'aggregate';
    ELSIF m.row_key ~ 'epoch FROM' THEN
        RETURN 'no_key';
    ELSIF m.unread IS NOT NULL OR m.admitted IS NOT NULL OR NOT weir.is_followed(m) THEN
        RETURN 'unrecorded';
    ELSIF EXISTS (SELECT FROM weir.waiting_usage WHERE columns IS NOT NULL AND (source, meter) = (m.source, m.meter)) THEN
        RETURN 'unread_rows'; -- nobody knows their keys
    ELSIF EXISTS (SELECT FROM weir.cursors k WHERE source = 'usage' AND k.copied) THEN
        RETURN 'copy'; -- its transaction ids mean nothing here
    END IF;
    RETURN NULL;
END
$function$;
REVOKE ALL ON ROUTINE weir.comparison_obstacle(weir.followed_meters) FROM PUBLIC;

-- Returns a query for an array of weir.compared_rows: the rows of a followed table that meet a condition.
-- Its parameters are the pass and the earliest time. Unlike a trigger's reading, it tells NULL from 0.
CREATE OR REPLACE FUNCTION weir.comparison_sql(m weir.followed_meters, condition text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    sql       jsonb := m.mapping;
    json_path text := $$(?:\s*[-#]>>?\s*(?:'[^']*'|\d+))*$$;
    recent_by text := sql ->> 'at';
    seen_at   text := 'NULL';
    inputs    text;
BEGIN
    IF m.mapping ->> 'kind' = 'span' THEN
        recent_by := sql ->> 'until';
        seen_at := format('(SELECT s.seen_at FROM weir.spans s WHERE s.meter = %L AND s.key = r.key COLLATE "C")', m.meter);
    END IF;
    IF weir.has_lookup(m.mapping ->> 'value') THEN -- the inputs are the columns that it names, or their parts in JSON
        SELECT string_agg(DISTINCT format($$CASE coalesce((%I%s)::text, 'null') WHEN 'null' THEN 'n' WHEN '0' THEN 'z' ELSE 'x' END$$,
                                          attname, CASE WHEN atttypid IN ('json'::regtype, 'jsonb'::regtype) THEN path[1] END), ' || ')
          INTO inputs
          FROM pg_attribute,
               regexp_matches(m.mapping ->> 'value', format('\m%s\M"?(%s)', regexp_replace(attname, '\W', '.', 'g'), json_path), 'gi') path
         WHERE attrelid = (m.mapping ->> 'table')::regclass AND m.columns ? attname;
    END IF;
    -- A line ends after each piece of the settings, which may end in a comment.
    RETURN format($query$
        SELECT array_agg(ROW($1, at, until, %1$s, inside, excluded, key, tenant_key, dimensions, value, inputs)::weir.compared_rows)
          FROM (SELECT (%2$s
                       )::timestamptz AS at, (%3$s
                       )::timestamptz AS until, (%4$s
                       ) IS TRUE AS inside, (%5$s) IS FALSE AS excluded, %6$s AS key, (%7$s
                       )::text AS tenant_key, (%8$s
                       )::jsonb AS dimensions, CASE WHEN (%4$s
                       ) THEN (%9$s
                       )::numeric END AS value, %10$s AS inputs
                  FROM %11$s %12$I
                 WHERE %13$s AND (%14$s
                       )::timestamptz >= $2) r$query$,
        seen_at, sql ->> 'at', sql ->> 'until', sql ->> 'where', weir.own_filter(sql ->> 'where'), m.row_key,
        sql ->> 'tenant', sql ->> 'dimensions', sql ->> 'value', coalesce(inputs, quote_literal('')),
        m.mapping ->> 'table', (parse_ident(m.mapping ->> 'table'))[2], condition, recent_by);
END
$function$;
REVOKE ALL ON ROUTINE weir.comparison_sql(weir.followed_meters,text) FROM PUBLIC;

-- Reads about size more pages of a followed table, the newest first, and reports whether any are left.
--
-- EACH CALL NEEDS A SHORT TRANSACTION OF ITS OWN: once an ALTER TABLE waits for a reader, all writers wait too.
CREATE OR REPLACE FUNCTION weir.continue_comparison(pass_id uuid, size integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
 SET enable_seqscan TO 'off'
 SET max_parallel_workers_per_gather TO '0'
 SET jit TO 'off'
AS $function$
DECLARE
    rows_in_page constant int := 50;
    most_rows    constant int := 50000;
    c            weir.comparisons;
    m            weir.followed_meters;
    target       regclass;
    time_column  text;
    first_time   timestamptz;
    first_page   bigint;
    crowded      boolean;
    condition    text;
    portion      record;
BEGIN
    SELECT * INTO c FROM weir.comparisons WHERE pass = pass_id FOR UPDATE;
    SELECT * INTO m FROM weir.followed_meters f WHERE (source, meter) = (c.source, c.meter) AND weir.settings_digest(f) = c.settings;
    IF NOT FOUND THEN
        RETURN false; -- weir.finish_comparison voids the pass
    END IF;
    PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
    target := m.mapping ->> 'table';
    IF NOT has_table_privilege(target, 'SELECT') THEN
        RAISE EXCEPTION 'the owner of the schema weir may not read the table: GRANT SELECT ON % TO %', target, quote_ident(current_user);
    END IF;
    time_column := weir.indexed_time(m);

    IF c.basis IS NULL THEN -- the first portion
        c.basis := weir.comparison_basis(m);
        c.resumed := (c.next_time IS NULL AND c.next_page > 0 AND c.failure IS NULL AND c.result -> 'over_budget' = 'true') IS TRUE;
        SELECT sum(n), least(max(n), CASE WHEN c.resumed THEN c.next_page END) INTO c.pages, c.next_page FROM weir.page_counts(target) n;
        c.pages := c.pages + (SELECT sum(n) FROM weir.page_counts('weir.usage') n);
        c.next_time := CASE WHEN NOT c.resumed THEN timestamptz 'infinity' END;
    END IF;

    IF c.next_time IS NOT NULL AND time_column IS NOT NULL THEN
        EXECUTE format('SELECT %1$s FROM %2$s WHERE %1$s >= $1 AND %1$s < $2 ORDER BY 1 DESC OFFSET $3 LIMIT 1', time_column, target)
           INTO first_time USING c.read_from, c.next_time, size * rows_in_page;
        EXECUTE format('SELECT true FROM %2$s WHERE %1$s = $1 OFFSET $2 LIMIT 1', time_column, target)
           INTO crowded USING first_time, most_rows;
    END IF;
    IF c.next_time IS NOT NULL AND (time_column IS NULL OR crowded) THEN -- times can't divide the table, so pages do
        DELETE FROM weir.compared_rows WHERE pass = c.pass AND c.rows_read > 0;
        c.rows_read := 0;
        c.rows_failed := 0;
        c.next_time := NULL;
    END IF;

    IF c.next_time IS NOT NULL THEN
        first_time := coalesce(first_time, c.read_from);
        condition := format('%1$s >= %2$L::timestamptz AND %1$s < %3$L::timestamptz', time_column, first_time, c.next_time);
        c.next_time := first_time;
        IF first_time = c.read_from THEN
            c.next_page := 0;
        END IF;
    ELSE -- A portion has the same pages of each partition that is long enough.
        SELECT greatest(0, c.next_page - greatest(1, size / greatest(1, count(*)))) INTO first_page
          FROM weir.page_counts(target) n WHERE n > greatest(0, c.next_page - size);
        condition := format($$ctid >= '(%s,0)' AND ctid < '(%s,0)'$$, first_page, c.next_page);
        c.next_page := first_page;
    END IF;
    portion := weir.read_compared_rows(m, c, condition, NULL);

    UPDATE weir.comparisons
       SET busy_until = clock_timestamp() + interval '2 min',
           basis = c.basis,
           resumed = c.resumed,
           pages = c.pages,
           next_page = c.next_page,
           next_time = c.next_time,
           rows_read = c.rows_read + portion.copied,
           rows_failed = c.rows_failed + portion.failed
     WHERE pass = pass_id;
    RETURN c.next_page > 0;
END
$function$;
REVOKE ALL ON ROUTINE weir.continue_comparison(uuid,integer) FROM PUBLIC;

-- Lets the usage of vanished rows cover unbilled rows, which may only have got a new key or a new time. If row 1 was
-- billed 100 and is gone, and row 501 has its time and says 120, then only 20 are lacking.
CREATE OR REPLACE FUNCTION weir.cover_differences(pass_id uuid)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    -- The rows of a time add up, even if they have taken each other's keys.
    UPDATE weir.row_differences
       SET lacking = 0
     WHERE pass = pass_id AND cause <> 'late_price'
       AND at IN (SELECT at FROM weir.row_differences WHERE pass = pass_id AND cause <> 'late_price' GROUP BY at HAVING sum(lacking) = 0);

    WITH unbilled AS (
        SELECT * -- A row that has usage, and alone differs at its time, has kept its key.
          FROM (SELECT key, at, value, lacking, lacking <> value AND count(*) OVER (PARTITION BY at) = 1 AS kept_key
                  FROM weir.row_differences
                 WHERE pass = pass_id AND cause IN ('differs', 'earlier_settings')) differing
         WHERE lacking > 0 OR value < 0
    ), vanished AS (
        SELECT key, at, -lacking AS billed FROM weir.row_differences WHERE pass = pass_id AND cause = 'vanished'
    ), by_time AS ( -- A row that lacks exactly what a vanished one was billed comes first.
        SELECT u.key, u.at, weir.clamp(spare.billed - (sum(lacking) OVER earlier - lacking), 0, lacking) AS covered
          FROM unbilled u
          JOIN (SELECT at, sum(billed) AS billed FROM vanished GROUP BY at, sign(billed)) spare
            ON (spare.at, sign(spare.billed)) = (u.at, sign(lacking))
          LEFT JOIN (SELECT DISTINCT at, billed FROM vanished) twin ON (twin.at, twin.billed) = (u.at, lacking)
         WHERE twin.at IS NOT NULL OR NOT kept_key
        WINDOW earlier AS (PARTITION BY u.at, sign(lacking) ORDER BY twin.at IS NULL, length(u.key), u.key)
    ), by_key AS ( -- With another time and another value, a row is a new one.
        SELECT key, u.at, lacking AS covered
          FROM unbilled u
          JOIN vanished v USING (key)
         WHERE billed = lacking AND NOT EXISTS (SELECT FROM by_time t WHERE t.at = v.at)
    )
    UPDATE weir.row_differences d
       SET lacking = lacking - weir.clamp(covered, 0, lacking)
      FROM (SELECT key, at, sum(covered) AS covered FROM (TABLE by_time UNION ALL TABLE by_key) both_ways GROUP BY key, at) r
     WHERE (d.pass, d.key, d.at) = (pass_id, r.key, r.at);

    DELETE FROM weir.row_differences WHERE pass = pass_id AND (cause = 'vanished' OR lacking = 0 AND offered IS NULL);
END
$function$;
REVOKE ALL ON ROUTINE weir.cover_differences(uuid) FROM PUBLIC;

-- Returns the readings that bill an amount for a row. A meter that counts needs one for each unit.
CREATE OR REPLACE FUNCTION weir.difference_readings(m weir.followed_meters, key text, at timestamp with time zone, tenant_key text, dimensions jsonb, amount numeric)
 RETURNS SETOF weir.reading
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT jsonb_populate_record(NULL::weir.reading, jsonb_build_object(
           'meter', m.meter, 'kind', m.mapping -> 'kind', 'key', key, 'at', at, 'tenant_key', tenant_key, 'dimensions', dimensions,
           'value', CASE m.mapping ->> 'kind' WHEN 'count' THEN sign(amount) ELSE trim_scale(round(amount, 20)) END))
  FROM generate_series(1, CASE m.mapping ->> 'kind' WHEN 'count' THEN abs(amount) ELSE 1 END)
 WHERE amount <> 0
$function$;
REVOKE ALL ON ROUTINE weir.difference_readings(weir.followed_meters,text,timestamp with time zone,text,jsonb,numeric) FROM PUBLIC;

-- Ends a pass of the comparison, and frees its scratch space. why says what has kept it from a result, or is NULL.
CREATE OR REPLACE FUNCTION weir.end_comparison(pass_id uuid, why text)
 RETURNS void
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
UPDATE weir.comparisons
   SET pass = NULL,
       busy_until = NULL,
       took = clock_timestamp() - began_at,
       failure = why,
       failed_since = CASE WHEN why IS NOT NULL THEN coalesce(failed_since, began_at) END
 WHERE pass = pass_id;
DELETE FROM weir.compared_rows WHERE pass = pass_id;
DELETE FROM weir.row_differences WHERE pass = pass_id;
$function$;
REVOKE ALL ON ROUTINE weir.end_comparison(uuid,text) FROM PUBLIC;

-- Drops the differences of rows that have changed during a pass, that wait, or that differ on purpose.
-- It is one statement, so that it sees a change either while it waits or after it is billed.
CREATE OR REPLACE FUNCTION weir.excuse_differences(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    trimmed timestamptz := (SELECT max(newest) FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
BEGIN
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause = 'repriced' AND (value = 0 OR lacking > 0);
    IF NOT EXISTS (SELECT FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished') THEN
        RETURN;
    END IF;
    WITH differences AS (
        SELECT * FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished'
    ), meant AS (
        SELECT key, row_at AS at
          FROM weir.row_notes
         WHERE meter = m.meter AND starts_with(key, m.source || ':')
           AND (note IN ('moving', 'decided') OR note = 'ahead' AND noted_at <= trimmed)
    ), excused AS (
        SELECT key FROM weir.usage
         WHERE xact >= pg_snapshot_xmin(c.snapshot) AND NOT pg_visible_in_snapshot(xact, c.snapshot) AND meter = m.meter
         UNION ALL
        SELECT unnest(ARRAY[usage ->> 'key', was -> 0 ->> 'key']) FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND NOT usage ? 'compared'
         UNION ALL
        SELECT key FROM meant
         UNION ALL -- such a row has got a new key since
        SELECT key FROM differences
         WHERE at IN (SELECT at FROM meant
                       WHERE NOT EXISTS (SELECT FROM weir.compared_rows r WHERE (r.pass, r.key) = (c.pass, meant.key)))
         UNION ALL
        SELECT d.key
          FROM differences d
          JOIN weir.row_shares s ON (s.meter, s.key, s.row_at) = (m.meter, d.key, d.at)
         GROUP BY d.key, d.at, d.cause
        HAVING bool_or(s.tenant_key IS NULL OR s.noted_at > c.began_at)
            OR bool_or(s.at <> d.at AND s.value <> 0) -- its time has moved, but what was invoiced stays
            OR sum(s.value) <> 0 AND d.at < c.rows_from -- its usage may be trimmed
            OR sum(s.value) <> sum(s.seen) AND d.cause NOT IN ('late_price', 'repriced') -- a change wasn't billed
    )
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished' AND key IN (TABLE excused);
END
$function$;
REVOKE ALL ON ROUTINE weir.excuse_differences(weir.followed_meters,weir.comparisons) FROM PUBLIC;

-- Marks the vanished rows of a pass that were billed again under new keys, as when a table with triggers is refilled.
--
-- Two rows can have the same time, tenant and value by chance. So it takes at least three pairs, which make up most of
-- what one later transaction has billed, and whose time isn't just one day or second.
CREATE OR REPLACE FUNCTION weir.find_copied_rows(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT EXISTS (SELECT FROM weir.row_differences d
                    WHERE pass = c.pass AND cause = 'vanished'
                      AND (at, -lacking) IN (SELECT at, value FROM weir.compared_rows WHERE pass = c.pass)) THEN
        RETURN;
    END IF;
    WITH billed AS (
        SELECT key, at, u.tenant_key, sum(u.value) AS value, min(inserted_at) AS billed_at, count(*) AS entries, cause,
               count(*) OVER (PARTITION BY min(inserted_at)) AS billed_together
          FROM weir.usage u
          LEFT JOIN (SELECT * FROM weir.row_differences WHERE pass = c.pass) d USING (key, at)
         WHERE meter = m.meter AND at >= c.rows_from AND starts_with(key, m.source || ':')
         GROUP BY key, at, u.tenant_key, cause
    ), numbered AS (
        SELECT *, row_number() OVER (PARTITION BY at, tenant_key, value, cause ORDER BY billed_at DESC, key) AS place
          FROM billed
         WHERE value > 0 AND (cause = 'vanished' OR cause IS NULL AND entries = 1)
    ), pairs AS (
        SELECT original.key, at, twin.billed_at, twin.billed_together
          FROM numbered original
          JOIN numbered twin USING (at, tenant_key, value, place)
         WHERE original.cause = 'vanished' AND twin.cause IS NULL AND twin.billed_at > original.billed_at
    ), refills AS (
        SELECT billed_at
          FROM pairs
         GROUP BY billed_at, billed_together
        HAVING count(*) >= 3 AND 2 * count(*) > billed_together
           AND (count(DISTINCT at) >= 3 OR bool_or(at <> date_trunc('second', at)))
    )
    UPDATE weir.row_differences d
       SET cause = 'copied_row'
      FROM pairs p JOIN refills USING (billed_at)
     WHERE (d.pass, d.key, d.at) = (c.pass, p.key, p.at) AND d.offered IS NULL;
END
$function$;
REVOKE ALL ON ROUTINE weir.find_copied_rows(weir.followed_meters,weir.comparisons) FROM PUBLIC;

-- Fills weir.row_differences for a pass. A row is its key and its time. Its value is compared with the sum of its usage,
-- whoever the tenant was.
CREATE OR REPLACE FUNCTION weir.find_differences(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    by_clock       boolean := weir.reads_clock(m.mapping);
    varies         boolean := weir.varies(m.mapping) OR by_clock;
    earlier_varies boolean := weir.varies(m.earlier -> 'mapping') OR weir.reads_clock(m.earlier -> 'mapping');
    filter_varies  boolean := weir.has_lookup(m.mapping ->> 'where');
BEGIN
    WITH sides AS (
        SELECT key, at, 1 AS rows, tenant_key, dimensions::text, excluded, value,
               NULL::numeric AS billed, NULL::timestamptz AS billed_at, NULL::numeric AS waiting, NULL AS offered_as, false AS unpriced
          FROM weir.compared_rows
         WHERE pass = c.pass
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, value, inserted_at, NULL, NULL, false
          FROM weir.usage
         WHERE meter = m.meter AND at >= c.read_from AND starts_with(key, m.source || ':')
         UNION ALL
        SELECT usage ->> 'key', (usage ->> 'at')::timestamptz, 0, NULL, NULL, NULL, NULL, NULL, NULL, (usage ->> 'value')::numeric,
               CASE WHEN usage ? 'compared' THEN usage ->> 'cause' END, false
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND was IS NULL AND reason <> 'invalid' AND usage ->> 'at' IS NOT NULL
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true FROM weir.unpriced_rows(m.meter)
    ), sums AS (
        SELECT key, at, sum(rows) AS rows, min(tenant_key) AS tenant_key, min(dimensions) AS dimensions,
               bool_or(excluded) AS excluded, min(value) AS value, bool_or(unpriced) AS unpriced,
               coalesce(sum(billed), 0) AS billed, min(billed) AS smallest, max(billed) AS largest, min(billed_at) AS billed_at,
               sum(waiting) AS waiting, min(offered_as) AS offered_as
          FROM sides
         GROUP BY key, at
        HAVING coalesce(min(value), 0) <> coalesce(sum(billed), 0) OR count(waiting) > 0 OR bool_or(unpriced)
            OR min(billed_at) < at - interval '24 hours'
    ), notes AS (
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at)
        SELECT m.meter, key, at, 'priced', c.began_at FROM sums WHERE unpriced AND value = billed -- as by a price of 0
         UNION ALL
       (SELECT m.meter, key, at, 'ahead', billed_at FROM sums WHERE billed_at < at - interval '24 hours'
        EXCEPT
        SELECT meter, key, row_at, note, noted_at FROM weir.row_notes WHERE note = 'ahead')
    ), explained AS (
        SELECT *, coalesce(value, 0) - billed - CASE rows WHEN 0 THEN coalesce(waiting, 0) ELSE 0 END AS lacking,
               CASE WHEN rows = 0 THEN 'vanished'
                    WHEN rows > 1 OR tenant_key IS NULL OR abs(value) >= 1e29 THEN NULL -- a row that changes can be met twice
                    WHEN offered_as IS NOT NULL THEN CASE WHEN value IS NOT NULL AND at >= c.rows_from THEN offered_as END
                    WHEN unpriced AND billed = 0 THEN 'late_price'
                    WHEN at < c.rows_from OR at > c.began_at AND billed_at IS NULL THEN NULL
                    WHEN at < m.remapped_at AND billed = 0 AND NOT varies AND NOT earlier_varies THEN 'earlier_settings'
                    WHEN at < m.remapped_at THEN 'repriced'
                    -- The price came, and then the row rose. Only that rise was billed.
                    WHEN unpriced AND smallest > 0 AND value > billed AND NOT filter_varies THEN 'late_price'
                    WHEN by_clock OR varies AND NOT excluded THEN 'repriced'
                    ELSE 'differs' END AS cause
          FROM sums
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, offered, cause)
    SELECT c.pass, key, at, tenant_key, dimensions::jsonb, coalesce(value, 0), lacking,
           CASE WHEN offered_as IS NOT NULL THEN waiting END, cause
      FROM explained
     WHERE cause IS NOT NULL
       -- Less than this is rounding, as after a column of floats got another type.
       AND (abs(lacking) > weir.clamp(abs(billed) * 1e-5, 1e-15, 1e-3) OR offered_as IS NOT NULL)
       -- A repriced row matters only if it may have been billed twice, or would seem to lack its quantity.
       AND (cause <> 'repriced' OR value = largest OR coalesce(value, 0) = 0);
END
$function$;
REVOKE ALL ON ROUTINE weir.find_differences(weir.followed_meters,weir.comparisons) FROM PUBLIC;

-- Sets aside what summed events with a primary key lack after a gap in their triggers. Unlike a pass of the comparison,
-- it believes today's lookups, and reads the table and its usage in one statement.
CREATE OR REPLACE FUNCTION weir.find_missed(m weir.followed_meters, times tstzrange)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_nestloop TO 'on'
 SET plan_cache_mode TO 'force_custom_plan'
 SET jit TO 'off'
AS $function$
DECLARE
    pass_id uuid := gen_random_uuid();
BEGIN
    EXECUTE format($query$
        WITH sides AS (
            SELECT (r).key COLLATE "C", (r).at, (r).tenant_key COLLATE "C", (r).dimensions, coalesce((r).value, 0) AS value, 0 AS billed
              FROM (%s) q (r)
             UNION ALL
            SELECT key, at, tenant_key, dimensions, NULL, value FROM weir.usage WHERE meter = $2
             UNION ALL
            SELECT key, at, tenant_key, dimensions, NULL, coalesce(value, 0)
              FROM weir.waiting_usage w,
                   jsonb_to_recordset(CASE jsonb_typeof(data) WHEN 'array' THEN data ELSE jsonb_build_array(coalesce(usage, '{}')) END)
                   r (key text, at timestamptz, tenant_key text, dimensions jsonb, value numeric)
             WHERE w.meter = $2 AND w.reason <> 'posted'
        ), shares AS (
            SELECT key, at, tenant_key, dimensions, sum(round(value, 20)) AS value, sum(round(billed, 20)) AS billed
              FROM sides
             WHERE at <@ $3 AND starts_with(key, $4 || ':')
             GROUP BY 1, 2, 3, 4
        )
        INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, cause, payers)
        SELECT $1, key, at, min(tenant_key) FILTER (WHERE value IS NOT NULL),
               (min(dimensions::text) FILTER (WHERE value IS NOT NULL))::jsonb,
               coalesce(sum(value), 0), coalesce(sum(value), 0) - sum(billed),
               CASE count(value) WHEN 0 THEN 'vanished' ELSE 'differs' END,
               jsonb_agg(jsonb_build_object('tenant_key', tenant_key, 'dimensions', dimensions, 'value', billed)) FILTER (WHERE billed > 0)
          FROM shares
         GROUP BY key, at
        HAVING coalesce(sum(value), 0) <> sum(billed)$query$, weir.readings_sql(ARRAY[m], m.mapping ->> 'table'))
      USING pass_id, m.meter, times, m.source;

    SET LOCAL enable_nestloop = off; -- the scratch table has no useful statistics
    DELETE FROM weir.row_differences
     WHERE pass = pass_id AND cause = 'differs'
       AND (key, at) IN (SELECT key, row_at FROM weir.row_notes WHERE meter = m.meter AND note IN ('moving', 'decided'));
    PERFORM weir.cover_differences(pass_id);
    m.upgraded_at := NULL; -- the gap explains these differences
    PERFORM weir.offer_differences(m, pass_id, now());
END
$function$;
REVOKE ALL ON ROUTINE weir.find_missed(weir.followed_meters,tstzrange) FROM PUBLIC;

-- Describes the newest rows of a pass if they have stopped getting a quantity, as when the application writes it into
-- another column. Otherwise it returns NULL.
--
-- A row is empty if it is inside the filter, its own columns give it NULL or 0, and it was billed nothing. Failed streams
-- leave some rows so, and most rows are empty for a meter that is rarely used. So only a change counts.
CREATE OR REPLACE FUNCTION weir.find_stopped(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    looked_up boolean := weir.has_lookup(m.mapping ->> 'value');
    delay     interval; -- how long a row may take to get its quantity
    n         record;
    usual     float8;   -- the share of empty rows before the run
    stopped   boolean;
BEGIN
    IF NOT EXISTS (SELECT FROM weir.compared_rows WHERE pass = c.pass AND inside AND coalesce(value, 0) = 0) THEN
        RETURN NULL;
    END IF;
    SELECT coalesce(avg(inserted_at - at), '0') INTO delay
      FROM (SELECT * FROM weir.usage WHERE meter = m.meter AND inserted_at - at BETWEEN '0' AND '1 hour' LIMIT 1000) sample;

    WITH rows AS (
        SELECT r.key, r.at, coalesce(r.value, 0) = 0 AND d.key IS NULL AND (NOT looked_up OR inputs ~ '[nz]' AND inputs NOT IN (
                   SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0)) AS empty
          FROM weir.compared_rows r
          LEFT JOIN weir.row_differences d USING (pass, key, at)
         WHERE pass = c.pass AND inside AND r.at BETWEEN c.rows_from AND c.began_at
           AND NOT EXISTS (SELECT FROM weir.row_notes WHERE (meter, key, note) = (m.meter, r.key, 'moving'))
    ), counted AS (
        SELECT * FROM rows WHERE NOT empty OR at <= c.began_at - 2 * delay AND (at < m.remapped_at) IS NOT TRUE
    ), placed AS ( -- the run is the empty rows after the last filled one
        SELECT *, at > (SELECT coalesce(max(at), '-infinity') FROM counted WHERE NOT empty) AS in_run,
               at > (SELECT max(at) - interval '24 hours' FROM counted) AS in_last_day
          FROM counted
    )
    SELECT count(*) AS rows, count(*) FILTER (WHERE empty) AS empty,
           count(*) FILTER (WHERE in_run) AS run, min(at) FILTER (WHERE in_run) AS run_from, max(at) AS newest,
           min(key) FILTER (WHERE in_run) AS run_key,
           count(*) FILTER (WHERE in_last_day) AS day, count(*) FILTER (WHERE in_last_day AND empty) AS day_empty,
           min(at) FILTER (WHERE in_last_day AND empty) AS day_from, min(key) FILTER (WHERE in_last_day AND empty) AS day_key
      INTO n
      FROM placed;

    usual := (n.empty - n.run + 0.5) / (n.rows - n.run + 1);
    IF n.run = n.rows THEN -- there is no filled row to go by
        stopped := n.run > 0 AND c.result ->> 'stopped' IS NOT NULL
                OR n.run >= 20 AND n.run_from < c.began_at - interval '1 hour'
                   AND (SELECT count(*) FROM weir.followed_meters WHERE source = m.source) = 1;
    ELSE -- If one stream in five fails, four in a row do so in under 1 of 200 cases. A short outage doesn't count either.
        stopped := n.run >= 3 AND usual < 0.5 AND n.run * ln(usual) < ln(0.005)
               AND (2 * n.run >= n.day OR n.run >= 20 AND n.newest - n.run_from > interval '3 hours');
    END IF;
    IF stopped THEN
        RETURN jsonb_build_object('rows', n.run, 'since', n.run_from, 'key', n.run_key);
    END IF;

    -- Some writers still fill the column: half of the last day is empty, after under a fifth before.
    IF n.day_empty >= 20 AND 2 * n.day_empty >= n.day AND n.rows - n.day >= 20 AND 5 * (n.empty - n.day_empty) < n.rows - n.day THEN
        RETURN jsonb_build_object('rows', n.day_empty, 'since', n.day_from, 'key', n.day_key);
    END IF;
    RETURN NULL;
END
$function$;
REVOKE ALL ON ROUTINE weir.find_stopped(weir.followed_meters,weir.comparisons) FROM PUBLIC;

-- Describes the rows of a pass that are unbilled because their lookup finds nothing, or returns NULL if there are none.
--
-- A stream that has failed also leaves a NULL, but for lack of an input of its own. So a row counts only if it has all
-- its inputs, or the same ones as a row that has a value. A free tenant needs no price.
CREATE OR REPLACE FUNCTION weir.find_unpriced(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT weir.has_lookup(m.mapping ->> 'value') THEN
        RETURN NULL;
    END IF;
    IF c.compared_at IS NULL THEN -- no trigger has noted the rows from before an upgrade, or those that since asks for
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at)
        SELECT m.meter, key, at, 'unpriced', c.began_at
          FROM weir.compared_rows r
         WHERE pass = c.pass AND inside AND value IS NULL AND seen_at IS NULL
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key) = (r.pass, r.key))
           AND NOT EXISTS (SELECT FROM weir.row_notes n WHERE (n.meter, n.key) = (m.meter, r.key));
    END IF;
    RETURN (
        SELECT jsonb_build_object('rows', count(*) OVER (), 'since', at, 'key', key, 'tenant', left(tenant_key, 255))
          FROM weir.compared_rows r
          JOIN weir.unpriced_rows(m.meter) USING (key, at)
         WHERE pass = c.pass AND inside AND value IS NULL AND tenant_key IS NOT NULL
           AND (inputs !~ '[nz]' OR inputs IN (SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0))
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key, d.at) = (r.pass, r.key, r.at))
           AND NOT EXISTS (SELECT FROM weir.customers k WHERE k.tenant_key = r.tenant_key AND (NOT paying OR paying IS NULL AND customer IS NULL))
         ORDER BY at, key
         LIMIT 1);
END
$function$;
REVOKE ALL ON ROUTINE weir.find_unpriced(weir.followed_meters,weir.comparisons) FROM PUBLIC;

-- Compares the rows that a pass has read with what they were billed, acts on the differences, and stores the result.
-- It reads no table of the application's. If the pass is void, it fails with serialization_failure.
--
-- The scratch tables have no useful statistics, so nested loops are off.
CREATE OR REPLACE FUNCTION weir.finish_comparison(pass_id uuid)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET enable_nestloop TO 'off'
 SET enable_seqscan TO 'on'
 SET plan_cache_mode TO 'force_custom_plan'
 SET max_parallel_workers_per_gather TO '0'
 SET jit TO 'off'
AS $function$
DECLARE
    c       weir.comparisons;
    m       weir.followed_meters;
    partial boolean;
    summary jsonb;
BEGIN
    SELECT * INTO c FROM weir.comparisons WHERE pass = pass_id FOR UPDATE;
    IF NOT FOUND THEN -- another relay has taken over
        RETURN;
    END IF;
    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (c.source, c.meter);
    partial := c.resumed OR c.next_page > 0;
    c.read_from := greatest(c.read_from, c.next_time);
    SELECT jsonb_build_object('rows', count(*), 'total', trim_scale(coalesce(sum(value) FILTER (WHERE abs(value) < 1e29), 0))::text,
                              'from', greatest(c.rows_from, c.next_time), 'over_budget', partial, 'failed_rows', c.rows_failed,
                              'looked_up', weir.varies(m.mapping) OR weir.reads_clock(m.mapping),
                              'settings_from', CASE WHEN m.remapped_at > c.rows_from THEN m.remapped_at END)
      INTO summary
      FROM weir.compared_rows WHERE pass = c.pass AND coalesce(until, at) >= c.rows_from;

    IF m.mapping ->> 'kind' <> 'span' THEN
        PERFORM weir.find_differences(m, c);
        summary := summary || jsonb_build_object('stopped', weir.find_stopped(m, c));
        IF NOT partial AND c.rows_failed = 0 THEN
            PERFORM weir.find_copied_rows(m, c);
        END IF;
    END IF;
    summary := summary || jsonb_build_object('unpriced', weir.find_unpriced(m, c));

    LOCK weir.followed_meters IN EXCLUSIVE MODE; -- nobody settles or measures meanwhile; triggers only read this table
    IF m.mapping ->> 'kind' = 'span' THEN
        PERFORM weir.compare_spans(m, c);
    ELSE
        PERFORM weir.excuse_differences(m, c);
        PERFORM weir.cover_differences(c.pass);
        PERFORM weir.take_back_repeats(m, c);
        PERFORM weir.offer_differences(m, c.pass, c.began_at);
    END IF;

    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (c.source, c.meter);
    IF NOT FOUND OR weir.comparison_basis(m) IS DISTINCT FROM c.basis OR weir.comparison_obstacle(m) IS NOT NULL
       OR c.rows_read <> (SELECT count(*) FROM weir.compared_rows WHERE pass = c.pass)
       OR EXISTS (SELECT FROM weir.usage_partitions WHERE emptied_at > c.began_at) THEN
        RAISE serialization_failure USING MESSAGE = 'the table, its settings or the kept usage changed during the comparison';
    END IF;
    UPDATE weir.comparisons
       SET compared_at = began_at,
           result = summary,
           next_edge = least(date_trunc('month', now()) + interval '1 month',
                             (SELECT min(at) FROM weir.edges WHERE learnt IS NULL AND at > now()))
     WHERE pass = c.pass;
    PERFORM weir.end_comparison(c.pass, NULL);
END
$function$;
REVOKE ALL ON ROUTINE weir.finish_comparison(uuid) FROM PUBLIC;

-- Returns the quoted column that has the time of a followed table's events, if an index begins with it.
CREATE OR REPLACE FUNCTION weir.indexed_time(m weir.followed_meters)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT quote_ident(attname)
  FROM pg_index
  JOIN pg_attribute ON (attrelid, attnum) = (indrelid, indkey[0])
 WHERE indrelid = to_regclass(m.mapping ->> 'table') AND indisvalid AND indpred IS NULL
   AND indoption[0] IN (0, 3) -- NULLs are where ORDER BY puts them
   AND pg_index_column_has_property(indexrelid, 1, 'orderable')
   AND atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype)
   AND trim(m.mapping ->> 'at') IN (quote_ident(attname), '"' || attname || '"')
   AND m.mapping ->> 'kind' <> 'span'
 LIMIT 1
$function$;
REVOKE ALL ON ROUTINE weir.indexed_time(weir.followed_meters) FROM PUBLIC;

-- Notes some of the events from before billing began that have changed, before weir.review_rows forgets them.
-- If the same ones change again and again, they may be counters.
CREATE OR REPLACE FUNCTION weir.note_changed_rows()
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE; -- or two relays would note one change twice
    WITH today AS (
        SELECT meter, key FROM weir.row_notes WHERE note = 'changed' AND noted_at > now() - interval '24 hours'
    )
    INSERT INTO weir.row_notes (meter, key, note)
    SELECT meter, key, 'changed'
      FROM (SELECT meter, key FROM weir.spans WHERE seen ->> 'until' = '-infinity' COLLATE "C" LIMIT 20) changed
     WHERE (meter, key) NOT IN (SELECT meter, key FROM today GROUP BY meter, key HAVING count(*) >= 3)
       AND (SELECT count(*) FROM today) < 1000;
END
$function$;
REVOKE ALL ON ROUTINE weir.note_changed_rows() FROM PUBLIC;

-- Notes that a person has billed or dismissed usage that was set aside, so that the comparison doesn't offer it again.
CREATE OR REPLACE FUNCTION weir.note_decision(w weir.waiting_usage, bill boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    reading jsonb := coalesce(w.was -> 1, w.usage);
BEGIN
    IF w.reason = 'resized' THEN
        INSERT INTO weir.row_notes (meter, key, note, level)
        VALUES (w.meter, w.usage ->> 'row', 'level', CASE WHEN NOT bill THEN (w.usage ->> 'level')::numeric END);
    ELSIF reading ->> 'kind' IN ('sum', 'count', 'span') AND (NOT bill OR w.reason IN ('missed', 'before_upgrade')) THEN
        INSERT INTO weir.row_notes (meter, key, row_at, note)
        VALUES (w.meter, reading ->> 'key', (reading ->> 'at')::timestamptz, CASE WHEN bill THEN 'priced' ELSE 'decided' END);
    END IF;
END
$function$;
REVOKE ALL ON ROUTINE weir.note_decision(weir.waiting_usage,boolean) FROM PUBLIC;

-- Sets the differences of a pass aside for a person. A surplus is offered as a refund to those who have paid it.
-- What is offered already can shrink, as when a wrong price is corrected, but it never grows.
CREATE OR REPLACE FUNCTION weir.offer_differences(m weir.followed_meters, pass_id uuid, moment timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    UPDATE weir.row_differences SET lacking = weir.clamp(round(lacking, 20), 0, offered) WHERE pass = pass_id AND offered IS NOT NULL;
    DELETE FROM weir.row_differences WHERE pass = pass_id AND (lacking = offered OR cause = 'repriced');
    DELETE FROM weir.waiting_usage w
     USING weir.row_differences d
     WHERE pass = pass_id AND offered IS NOT NULL AND (source, meter) = (m.source, m.meter) AND usage ? 'compared'
       AND (usage ->> 'key', (usage ->> 'at')::timestamptz) = (d.key, d.at);

    INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
    SELECT m.source, m.meter,
           CASE WHEN NOT weir.recordable(r) THEN 'invalid' WHEN d.at < m.upgraded_at THEN 'before_upgrade' ELSE 'missed' END,
           to_jsonb(r) || CASE WHEN weir.recordable(r) THEN jsonb_build_object('cause', d.cause, 'compared', true) ELSE '{}' END, moment
      FROM weir.row_differences d,
           LATERAL (
               WITH refunds AS (
                   SELECT p.tenant_key, p.dimensions,
                          -weir.clamp(-lacking - (sum(p.value) OVER earlier - p.value), 0, p.value) AS amount
                     FROM jsonb_to_recordset(payers) p (tenant_key text, dimensions jsonb, value numeric)
                   WINDOW earlier AS (ORDER BY p.tenant_key = d.tenant_key DESC, p.tenant_key, p.dimensions)
               )
               TABLE refunds
               UNION ALL
               SELECT d.tenant_key, d.dimensions, lacking - coalesce(sum(amount), 0) FROM refunds) part,
           weir.difference_readings(m, d.key, d.at, part.tenant_key, part.dimensions, amount) r
     WHERE pass = pass_id;
    DELETE FROM weir.row_differences WHERE pass = pass_id;
END
$function$;
REVOKE ALL ON ROUTINE weir.offer_differences(weir.followed_meters,uuid,timestamp with time zone) FROM PUBLIC;

-- Returns the number of pages of a table, or of each of its partitions.
CREATE OR REPLACE FUNCTION weir.page_counts(relation regclass)
 RETURNS SETOF bigint
 LANGUAGE sql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT pg_relation_size(relid) / current_setting('block_size')::int
  FROM (SELECT relation UNION SELECT relid FROM pg_partition_tree(relation)) parts (relid)
$function$;
REVOKE ALL ON ROUTINE weir.page_counts(regclass) FROM PUBLIC;

-- Copies the rows that meet a condition into weir.compared_rows, and counts them. If the mapping's SQL fails for some,
-- it finds those by halving. places is NULL at first, and then has the rows of one half.
CREATE OR REPLACE FUNCTION weir.read_compared_rows(m weir.followed_meters, c weir.comparisons, condition text, places tid[], OUT copied bigint, OUT failed bigint)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    query text := weir.comparison_sql(m, condition || CASE WHEN places IS NULL THEN '' ELSE ' AND ctid = ANY ($3)' END);
    rows  weir.compared_rows[];
    half  int;
BEGIN
    copied := 0;
    failed := 0;
    BEGIN -- This block only reads, so it takes no subtransaction's id.
        EXECUTE query INTO rows USING c.pass, c.read_from, places;
    EXCEPTION WHEN OTHERS OR assert_failure THEN
        IF SQLSTATE !~ '^(2|P)' THEN -- the cause isn't in a row
            RAISE;
        END IF;
        failed := 1;
    END;
    IF failed = 0 THEN
        INSERT INTO weir.compared_rows SELECT * FROM unnest(rows);
        copied := coalesce(cardinality(rows), 0);
        RETURN;
    END IF;

    IF places IS NULL THEN
        EXECUTE format('SELECT array_agg(DISTINCT ctid) FROM %s WHERE %s', m.mapping ->> 'table', condition) INTO places;
    END IF;
    half := cardinality(places) / 2;
    IF half > 0 THEN
        SELECT a.copied + b.copied, a.failed + b.failed INTO copied, failed
          FROM weir.read_compared_rows(m, c, condition, places[:half]) a,
               weir.read_compared_rows(m, c, condition, places[half + 1:]) b;
    END IF;
END
$function$;
REVOKE ALL ON ROUTINE weir.read_compared_rows(weir.followed_meters,weir.comparisons,text,tid[]) FROM PUBLIC;

-- Reports whether the value or the filter of a mapping depends on when a row is read.
CREATE OR REPLACE FUNCTION weir.reads_clock(mapping jsonb)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT (mapping ->> 'value') || ' ' || (mapping ->> 'where')
       ~* '\m(now|age|(clock|statement|transaction)_timestamp|current_setting)\s*\(|\m(current_(date|time|timestamp)|localtime(stamp)?)\M'
$function$;
REVOKE ALL ON ROUTINE weir.reads_clock(jsonb) FROM PUBLIC;

-- Bills again what the comparison has taken back from a followed table up to a time, and returns that. An empty tenant
-- or key stands for all. The comparison leaves these rows alone from then on.
CREATE OR REPLACE FUNCTION weir.rebill_repeats(name text, tenant text, row_key text, up_to timestamp with time zone)
 RETURNS SETOF weir.repeated_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    m weir.followed_meters;
    t weir.repeated_usage;
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    FOR m IN SELECT * FROM weir.followed_meters WHERE source = name LOOP
        FOR t IN
            UPDATE weir.repeated_usage
               SET rebilled_at = now()
             WHERE (source, meter) = (m.source, m.meter) AND taken_at <= up_to AND rebilled_at IS NULL
               AND tenant IN ('', tenant_key) AND row_key IN ('', key)
         RETURNING *
        LOOP
            PERFORM weir.record_changes(name, NULL, array_agg(r), clock_timestamp(), '')
               FROM weir.difference_readings(m, t.key, t.at, t.tenant_key, t.dimensions, t.value) r;
            INSERT INTO weir.row_notes (meter, key, row_at, note) VALUES (t.meter, t.key, t.at, 'decided');
            RETURN NEXT t;
        END LOOP;
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.rebill_repeats(text,text,text,timestamp with time zone) FROM PUBLIC;

-- Bills a running row at the level that weir.compare_spans has offered, from when that was seen. The piece that ran then
-- is divided. If the row has changed, ended or gone since, the new level holds only as long as that piece did.
CREATE OR REPLACE FUNCTION weir.resize_span(w weir.waiting_usage)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
AS $function$
DECLARE
    since     timestamptz := w.usage ->> 'at';
    level     numeric := w.usage ->> 'level';
    old_key   text := w.usage ->> 'piece'; -- NULL if the level was 0
    new_key   text := w.usage ->> 'key';
    span      weir.spans;
    old_piece jsonb;
    ends      timestamptz;
BEGIN
    SELECT * INTO span FROM weir.spans WHERE (meter, key) = (w.meter, w.usage ->> 'row') FOR UPDATE;
    SELECT piece INTO old_piece FROM jsonb_array_elements(span.pieces) piece WHERE piece ->> 'key' = old_key;
    IF old_piece IS NOT NULL THEN
        ends := old_piece ->> 'until';
    ELSIF old_key IS NOT NULL THEN -- the row is gone, refunded or started again
        SELECT min(at) INTO ends FROM weir.usage WHERE (meter, key, value) = (w.meter, old_key, 0);
        span := NULL;
    ELSIF span.seen ->> 'value' IS NOT NULL AND (span.seen ->> 'at')::timestamptz <= since THEN
        SELECT least((span.seen ->> 'until')::timestamptz, min((piece ->> 'at')::timestamptz)) INTO ends
          FROM jsonb_array_elements(span.pieces) piece WHERE (piece ->> 'until')::timestamptz > since;
    END IF;
    IF (ends > since) IS NOT TRUE THEN
        RETURN;
    END IF;

    INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
    SELECT w.usage ->> 'tenant_key', w.meter, value, at, w.usage -> 'dimensions', key
      FROM (VALUES (old_key, 0, since), (new_key, nullif(level, 0), since), (new_key, 0, ends)) steps (key, value, at)
     WHERE key IS NOT NULL AND value IS NOT NULL AND at < '2200-01-01Z';

    SELECT jsonb_agg(piece ORDER BY (piece ->> 'at')::timestamptz, (piece ->> 'until')::timestamptz) INTO span.pieces
      FROM (SELECT CASE piece WHEN old_piece THEN piece || jsonb_build_object('until', since) ELSE piece END
              FROM jsonb_array_elements(span.pieces) piece
             UNION ALL
            SELECT span.seen || jsonb_build_object('key', new_key, 'value', level, 'at', since, 'until', ends,
                                                   'tenant_key', w.usage -> 'tenant_key', 'dimensions', w.usage -> 'dimensions')) p (piece);
    IF ends = (span.seen ->> 'until')::timestamptz THEN
        span.seen := span.seen || jsonb_build_object('value', level);
    END IF;
    UPDATE weir.spans SET pieces = span.pieces, seen = span.seen, seen_at = seen_at + interval '1 us' -- a pass notices the change
     WHERE (meter, key) = (span.meter, span.key);
END
$function$;
REVOKE ALL ON ROUTINE weir.resize_span(weir.waiting_usage) FROM PUBLIC;

-- Changes whenever the settings of a followed meter do, or its table is replaced.
CREATE OR REPLACE FUNCTION weir.settings_digest(m weir.followed_meters)
 RETURNS text
 LANGUAGE sql
 STABLE
AS $function$
SELECT md5(concat_ws(' ', m.mapping, m.row_key, m.relation, extract(epoch FROM m.began), extract(epoch FROM m.mapped_from)))
$function$;
REVOKE ALL ON ROUTINE weir.settings_digest(weir.followed_meters) FROM PUBLIC;

-- Changes with everything that voids a pass of the comparison: new settings, a rewritten table, other partitions,
-- trimmed usage, and a restart of the server, which may empty the scratch space.
CREATE OR REPLACE FUNCTION weir.comparison_basis(m weir.followed_meters)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT md5(concat_ws(' ', weir.settings_digest(m), extract(epoch FROM pg_postmaster_start_time()),
                     (SELECT extract(epoch FROM max(emptied_at)) FROM weir.usage_partitions),
                     array_agg(pg_relation_filenode(coalesce(relid, target)) ORDER BY relid)))
  FROM to_regclass(m.mapping ->> 'table') target
  LEFT JOIN pg_partition_tree(target) ON true
$function$;
REVOKE ALL ON ROUTINE weir.comparison_basis(weir.followed_meters) FROM PUBLIC;

-- Bills or dismisses rows of weir.waiting_usage in their order, and returns them.
CREATE OR REPLACE FUNCTION weir.settle_rows(ids bigint[], bill boolean)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    w weir.waiting_usage;
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    FOR w IN
        WITH settled AS (
            DELETE FROM weir.waiting_usage WHERE id IN (SELECT unnest(ids)) AND reason NOT IN ('posted', 'moving') RETURNING *
        )
        SELECT * FROM settled ORDER BY noted_at, id
    LOOP
        RETURN NEXT w;
        PERFORM weir.note_decision(w, bill);
        IF bill AND w.reason IN ('unreadable', 'invalid', 'unknown', 'locked') THEN
            RAISE EXCEPTION 'usage that is % can''t be billed as it is: weir doctor says what to do', w.reason;
        ELSIF w.reason = 'resized' THEN
            PERFORM weir.resize_span(w) WHERE bill;
        ELSIF jsonb_typeof(w.was) = 'array' THEN
            w.reason := CASE WHEN NOT bill THEN 'moving' WHEN w.reason = 'untraced' THEN 'approved' ELSE 'pending' END;
            INSERT INTO weir.waiting_usage OVERRIDING SYSTEM VALUE SELECT w.*;
        ELSIF bill OR w.usage ->> 'kind' IN ('sum', 'count') THEN
            PERFORM weir.record_changes(w.source, NULL, ARRAY[jsonb_populate_record(NULL::weir.reading, w.usage)],
                                        w.noted_at, CASE WHEN bill THEN '' ELSE 'moving' END);
        END IF;
    END LOOP;
    PERFORM weir.measure_changes(10000);
END
$function$;
REVOKE ALL ON ROUTINE weir.settle_rows(bigint[],boolean) FROM PUBLIC;

-- Bills or dismisses the usage that a followed table has set aside for one reason, up to a time. It returns that usage.
CREATE OR REPLACE FUNCTION weir.settle_waiting(name text, why text, up_to timestamp with time zone, bill boolean)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    RETURN QUERY
    SELECT * FROM weir.settle_rows(ARRAY(SELECT id FROM weir.waiting_usage WHERE (source, reason) = (name, why) AND noted_at <= up_to), bill);
END
$function$;

-- Notes who has paid for the overbilled rows of a pass, and takes back what one tenant was billed a second time.
--
-- A row that is deleted and inserted again, as by pg_partman, gets an entry that repeats all of its earlier usage:
-- 60, 40, and then 100. A row that doubles has such an entry too, but no surplus. If its price then halves, it seems to
-- have one. So repriced rows count only if one transaction has repeated at least five.
CREATE OR REPLACE FUNCTION weir.take_back_repeats(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    moment timestamptz := clock_timestamp();
BEGIN
    IF NOT EXISTS (SELECT FROM weir.row_differences WHERE pass = c.pass AND lacking < 0) THEN
        RETURN;
    END IF;
    WITH entries AS (
        SELECT key, at, u.tenant_key, u.dimensions, u.value, xact, inserted_at, cause, offered,
               d.value AS row_value, -lacking AS surplus,
               u.value > 0 AND 2 * u.value = sum(u.value) OVER (PARTITION BY key, at ORDER BY inserted_at, u.ctid) AS repeats
          FROM weir.usage u
          JOIN weir.row_differences d USING (key, at)
         WHERE pass = c.pass AND lacking < 0 AND meter = m.meter AND pg_visible_in_snapshot(xact, c.snapshot)
    ), paid AS (
        SELECT key, at, jsonb_agg(jsonb_build_object('tenant_key', tenant_key, 'dimensions', dimensions, 'value', value)) AS payers
          FROM (SELECT key, at, tenant_key, dimensions, sum(value) AS value FROM entries GROUP BY 1, 2, 3, 4) sums
         WHERE value > 0
         GROUP BY key, at
    ), noted AS (
        UPDATE weir.row_differences d SET payers = p.payers FROM paid p WHERE (d.pass, d.key, d.at) = (c.pass, p.key, p.at)
    ), repeated AS (
        SELECT key, at, surplus, cause, count(*) OVER (PARTITION BY max(xact)) AS together
          FROM entries
         WHERE repeats AND offered IS NULL AND cause IN ('differs', 'repriced')
           AND (value = surplus OR value = row_value AND surplus % nullif(value, 0) = 0)
         GROUP BY key, at, surplus, cause
        HAVING (min(inserted_at) < m.upgraded_at) IS NOT TRUE -- somebody may have refunded that by hand
    )
    INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
    SELECT m.source, m.meter, key, at, payers -> 0 ->> 'tenant_key', payers -> 0 -> 'dimensions', surplus, moment
      FROM repeated
      JOIN paid USING (key, at)
     WHERE jsonb_array_length(payers) = 1 AND (cause = 'differs' OR together >= 5);

    PERFORM weir.record_changes(m.source, NULL, array_agg(r), moment, '')
       FROM weir.repeated_usage t, weir.difference_readings(m, t.key, t.at, t.tenant_key, t.dimensions, -t.value) r
      WHERE (t.source, t.meter, t.taken_at) = (m.source, m.meter, moment)
      GROUP BY t.tenant_key, date_trunc('hour', t.at);
    DELETE FROM weir.row_differences d
     USING weir.repeated_usage t
     WHERE (t.source, t.meter, t.taken_at) = (m.source, m.meter, moment) AND (d.pass, d.key, d.at) = (c.pass, t.key, t.at);
END
$function$;
REVOKE ALL ON ROUTINE weir.take_back_repeats(weir.followed_meters,weir.comparisons) FROM PUBLIC;

-- Removes what the comparison no longer needs. The triggers write notes even while it is turned off.
CREATE OR REPLACE FUNCTION weir.trim_comparisons()
 RETURNS void
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DELETE FROM weir.row_notes WHERE note = 'changed' AND noted_at < now() - interval '7 days';
DELETE FROM weir.row_notes n
 WHERE note IN ('unpriced', 'priced', 'moving', 'decided', 'level', 'ahead')
   AND noted_at < now() - interval '91 days' AND (row_at > now() - interval '91 days') IS NOT TRUE
   AND NOT (note IN ('moving', 'decided', 'level') -- a row may run for years
            AND meter IN (SELECT meter FROM weir.followed_meters WHERE mapping ->> 'kind' = 'span'));
DELETE FROM weir.repeated_usage t
 USING weir.comparisons c
 WHERE (t.source, t.meter) = (c.source, c.meter) AND taken_at < now() - interval '91 days';
SELECT weir.end_comparison(pass, 'interrupted')
  FROM (SELECT pass FROM weir.comparisons WHERE busy_until < now() FOR UPDATE SKIP LOCKED) abandoned;
DELETE FROM weir.comparisons c
 WHERE pass IS NULL AND (source, meter) NOT IN (SELECT source, meter FROM weir.followed_meters)
   AND NOT EXISTS (SELECT FROM weir.repeated_usage t WHERE (t.source, t.meter) = (c.source, c.meter));
$function$;
REVOKE ALL ON ROUTINE weir.trim_comparisons() FROM PUBLIC;

-- Returns the rows of a meter whose looked-up value was NULL when a trigger last saw them.
CREATE OR REPLACE FUNCTION weir.unpriced_rows(meter_name text)
 RETURNS TABLE(key text, at timestamp with time zone)
 LANGUAGE sql
 STABLE
AS $function$
SELECT key, row_at
  FROM weir.row_notes
 WHERE meter = meter_name AND note IN ('unpriced', 'priced', 'moving', 'decided')
 GROUP BY key, row_at
HAVING max(noted_at) FILTER (WHERE note = 'unpriced') > coalesce(max(noted_at) FILTER (WHERE note <> 'unpriced'), '-infinity')
$function$;
REVOKE ALL ON ROUTINE weir.unpriced_rows(text) FROM PUBLIC;
-- +goose StatementEnd
