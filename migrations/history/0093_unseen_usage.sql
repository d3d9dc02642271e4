-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.compared_rows ADD COLUMN IF NOT EXISTS number_keys bigint;

-- Notes that a table's rows without a quantity are meant, which ends the finding of weir.judge_empty_rows until their
-- share rises further. It returns a row for each meter that had one, as if that had waited in weir.waiting_usage.
CREATE OR REPLACE FUNCTION weir.accept_empty_rows(name text, up_to timestamp with time zone)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE sql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
WITH found AS (
    SELECT source, meter, result -> 'stopped' AS stopped
      FROM weir.comparisons
     WHERE source = name AND (result #>> '{stopped,since}')::timestamptz <= up_to
       FOR UPDATE
), accepted AS (
    UPDATE weir.comparisons c
       SET result = result || jsonb_build_object('stopped', NULL,
                                                 'meant', jsonb_build_object('share', coalesce(stopped -> 'share', '1'), 'at', now()))
      FROM found f
     WHERE (c.source, c.meter) = (f.source, f.meter)
)
SELECT w.*
  FROM found f, jsonb_populate_record(NULL::weir.waiting_usage, jsonb_build_object(
       'source', f.source, 'meter', f.meter, 'reason', 'stopped', 'noted_at', stopped -> 'since',
       'usage', jsonb_build_object('rows', stopped -> 'rows'))) w
$function$;
REVOKE ALL ON ROUTINE weir.accept_empty_rows(text,timestamp with time zone) FROM PUBLIC;

-- If the comparison has offered a row with a start and an end, this lets the row's change wait with that offer, and
-- returns true. Approving bills the states in their order: a size of 2 until the change, say, and 8 after it.
CREATE OR REPLACE FUNCTION weir.amend_offer(old weir.reading, new weir.reading, moment timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
DECLARE
    offer   weir.waiting_usage;
    offered weir.reading;
    state   jsonb;
BEGIN
    IF old.value IS NOT NULL AND new.value IS NULL THEN -- a refund leaves nothing to offer
        RETURN false;
    END IF;
    SELECT * INTO offer
      FROM weir.waiting_usage
     WHERE usage ->> 'key' = old.key COLLATE "C" AND meter = old.meter AND usage ? 'compared'
     ORDER BY noted_at DESC
     LIMIT 1
       FOR UPDATE;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    offered := weir.stored_reading(offer.usage);
    new.tenant_key := coalesce(new.tenant_key, offered.tenant_key);
    IF offer.usage ->> 'cause' = 'admitted' THEN -- the time before the offer stays free
        new.began := offered.began;
    END IF;
    IF old.value IS NOT DISTINCT FROM new.value THEN -- a new price isn't part of this change
        new.value := offered.value;
    END IF;
    IF NOT weir.recordable(new) THEN
        RETURN false;
    END IF;

    state := to_jsonb(new) || jsonb_build_object('compared', true, 'cause', offer.usage -> 'cause');
    IF (offered.tenant_key, offered.value, offered.at, offered.dimensions) = (new.tenant_key, new.value, new.at, new.dimensions) THEN
        UPDATE weir.waiting_usage SET usage = state WHERE id = offer.id;
    ELSE
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
        VALUES (offer.source, offer.meter, offer.reason, state, greatest(moment, offer.noted_at + interval '1 us'));
    END IF;
    IF old.key <> new.key THEN
        UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('key', new.key)
         WHERE usage ->> 'key' = old.key COLLATE "C" AND meter = old.meter AND usage ? 'compared';
    END IF;
    RETURN true;
END
$function$;

-- Is weir.catch_up_tables for a migration tool, which shows warnings but no results.
CREATE OR REPLACE FUNCTION weir.catch_up()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    sentence text;
BEGIN
    FOR sentence IN SELECT * FROM weir.catch_up_tables() LOOP
        RAISE WARNING '%', sentence;
    END LOOP;
END
$function$;

-- Bills the usage of followed tables that can be read by now, and looks for rows that no trigger has recorded.
-- It returns a sentence for each thing that a person should know of that.
--
-- Triggers record a change in its own transaction. So one statement sees a table and its recorded usage at the same
-- point, and their difference is exact without a lock. Only rows with a start and an end need one.
CREATE OR REPLACE FUNCTION weir.catch_up_tables()
 RETURNS SETOF text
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
    present text[];      -- the keys of the table's rows
    culprit text;
    trimmed timestamptz; -- weir.usage has all that was recorded later
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    PERFORM weir.record_postponed();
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
                SELECT weir.record_changes($1, NULL, ARRAY[r], noted_at, 'approved') FROM found$q$, rows) USING m.source, m.meter;
        END IF;
        CONTINUE WHEN m.unread IS NULL;

        LOCK weir.usage IN ACCESS SHARE MODE;
        trimmed := (SELECT coalesce(max(newest), '-infinity') FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
        hold := CASE WHEN m.trusted_at > trimmed THEN 'approved' ELSE 'missed' END;
        IF kind = 'span' THEN
            EXECUTE format('LOCK %s IN SHARE MODE', m.mapping ->> 'table');
            EXECUTE format('SELECT ARRAY(SELECT key FROM %s t)', rows) INTO present;
            RETURN QUERY SELECT * FROM weir.describe_vanished_spans(m, present);
            PERFORM weir.end_spans(m.source, m.meter, present);
            EXECUTE format($q$
                SELECT weir.record_span(r, clock_timestamp(), 'reread')
                  FROM %s t JOIN weir.spans s USING (meter, key)
                 WHERE (seen ->> 'until')::timestamptz > now() AND (seen_at < $1 OR $2 AND NOT t.excluded)$q$, rows)
              USING CASE WHEN lower(m.unread) < m.mapped_from THEN m.remapped_at END, weir.varies(m.mapping);
            EXECUTE format($q$
                SELECT weir.record_changes($1, array_agg(weir.new_reading(t.meter, kind, t.key)), array_agg(r), clock_timestamp(),
                                           CASE WHEN seen IS NULL THEN $2 ELSE 'approved' END)
                  FROM %s t LEFT JOIN weir.spans s USING (meter, key)
                 WHERE coalesce(until > now() OR (seen ->> 'until')::timestamptz <> until, until > began)
                   AND (seen IS NOT NULL OR value <> 0 AND ($2 = 'approved' OR until > now() - interval '90 days'))
                 GROUP BY seen IS NULL$q$, rows)
              USING m.source, hold;
        ELSIF kind LIKE '%counters' THEN -- nobody knows what they have gained
            EXECUTE format('INSERT INTO weir.waiting_usage (source, meter, reason) SELECT $1, $2, ''unknown''
                              FROM %s t LIMIT 1', rows) USING m.source, m.meter;
        ELSIF hold = 'missed' AND kind IN ('sum', 'count') AND weir.has_primary_key(m) THEN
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
                  FROM (SELECT weir.new_reading($1, $2, key, tenant_key, at, dimensions,
                                                coalesce(level, trim_scale(round(lacking, 20) / copies))) AS r,
                               row_number() OVER () AS i
                          FROM compared, abs(CASE $2 WHEN 'count' THEN lacking ELSE 1 END) copies,
                               generate_series(1, copies)
                         WHERE CASE WHEN level IS NOT NULL THEN unseen ELSE differs OR $5 = 'approved' AND lacking > 0 END) u
                 GROUP BY i / 50000$q$, rows)
                USING m.meter, kind, m.unread * tstzrange(CASE WHEN hold = 'missed' THEN trimmed END, NULL, '()'),
                      m.source, hold
            LOOP
                PERFORM weir.record_changes(m.source, NULL, missed, CASE hold WHEN 'approved' THEN '-infinity' ELSE now() END, hold);
            END LOOP;
        END IF;
        UPDATE weir.followed_meters SET unread = NULL, trusted_at = NULL WHERE (source, meter) = (m.source, m.meter);
    END LOOP;
    PERFORM weir.measure_changes(10000);
    PERFORM weir.find_admitted(f) FROM weir.followed_meters f WHERE admitted IS NOT NULL AND unread IS NULL AND weir.is_followed(f);
EXCEPTION WHEN OTHERS THEN
    IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
        RAISE;
    END IF;
    FOR m IN SELECT * FROM weir.followed_meters f WHERE coalesce(unread, admitted) IS NOT NULL AND weir.is_followed(f) LOOP
        culprit := weir.first_unreadable_row(m);
        IF culprit IS NOT NULL THEN
            RAISE EXCEPTION 'usage.tables.%.meters.%: weir can''t read the existing rows, since the SQL fails for one: %. '
                            'Correct the SQL, or correct the row after SET LOCAL weir.moving = on, and run weir migrate up again. '
                            'This shows the row: %',
                            m.source, m.meter, SQLERRM, culprit;
        END IF;
    END LOOP;
    RAISE;
END
$function$;
REVOKE ALL ON ROUTINE weir.catch_up_tables() FROM PUBLIC;

-- Compares the rows of a pass that have a start and an end with weir.spans, and sets two kinds of difference aside:
--
--   missed   a row that was never billed, as when its price came late; or a running row that a lookup admits by now
--   resized  a running row that has another level now, or has ended unseen
--
-- A row that a lookup has put outside the filter, or left without a value, goes on as it began.
CREATE OR REPLACE FUNCTION weir.compare_spans(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    by_clock      boolean := weir.reads_clock(m.mapping);
    varies        boolean := weir.varies(m.mapping) OR by_clock;
    looked_up     boolean := weir.has_lookup(m.mapping ->> 'value');
    filter_varies boolean := weir.has_lookup(m.mapping ->> 'where');
    gone          bigint[];
BEGIN
    IF c.next_page = 0 AND NOT c.resumed AND c.rows_failed = 0 THEN -- a row that was deleted during its pass must not run on
        SELECT array_agg(id) INTO gone
          FROM (SELECT *, first_value(usage ->> 'until') OVER (PARTITION BY usage ->> 'key' ORDER BY noted_at DESC) AS last_end
                  FROM weir.waiting_usage
                 WHERE (source, meter) = (m.source, m.meter) AND usage ? 'compared') offers
         WHERE last_end = 'infinity'
           AND NOT EXISTS (SELECT FROM weir.compared_rows WHERE pass = c.pass AND key = usage ->> 'key');
    END IF;
    IF gone IS NOT NULL THEN
        PERFORM weir.announce_change();
        DELETE FROM weir.waiting_usage WHERE id = ANY (gone);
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
    ), unbilled AS (
        SELECT *, CASE WHEN pieces IS NULL AND unpriced THEN 'late_price'
                       WHEN pieces IS NULL AND seen IS NULL AND NOT varies AND at >= m.mapped_from THEN 'differs'
                       -- Its account has left the free plan, say. Nobody knows when, so its past stays free.
                       WHEN filter_varies AND NOT by_clock AND until > now() + interval '1 hour' THEN 'admitted' END AS cause
          FROM rows
         WHERE seen ->> 'value' IS NULL AND value <> 0 AND until > greatest(at, m.began) AND decided IS NOT TRUE
    ), missed AS (
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
        SELECT m.source, m.meter, CASE WHEN at < m.upgraded_at AND cause <> 'admitted' THEN 'before_upgrade' ELSE 'missed' END,
               jsonb_build_object('meter', m.meter, 'kind', 'span', 'key', key, 'tenant_key', tenant_key, 'value', value,
                                  'began', CASE cause WHEN 'admitted' THEN greatest(c.began_at, m.began) ELSE m.began END,
                                  'at', at, 'until', until, 'dimensions', dimensions, 'compared', true, 'cause', cause),
               clock_timestamp()
          FROM unbilled
         WHERE cause IS NOT NULL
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
    sql       jsonb := weir.mapping_sql(m);
    json_path text := $$(?:\s*[-#]>>?\s*(?:'[^']*'|\d+))*$$;
    recent_by text := sql ->> 'at';
    seen_at   text := 'NULL';
    inputs    text;
    numbers   text;
    filled    text;
    json_keys text;
    number_keys_path constant text := -- goes three levels deep
        'strict $.**{0 to 2} ? (@.type() == "object").keyvalue() ? (@.value.type() == "number" && @.value > 0).key';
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
               regexp_matches(sql ->> 'value', format('\m%s\M"?(%s)', regexp_replace(attname, '\W', '.', 'g'), json_path), 'gi') path
         WHERE attrelid = (m.mapping ->> 'table')::regclass AND m.columns ? attname;
    END IF;
    -- An unread column that only copies one of the value's, as after a backfill, counts as empty.
    SELECT string_agg(', ' || quote_ident(name), '') INTO numbers FROM weir.quantity_columns(m) WHERE is_number AND is_read;
    SELECT string_agg(format('CASE WHEN %s THEN %s ELSE 0 END',
                             CASE WHEN NOT is_number THEN format('%I IS NOT NULL', name)
                                  WHEN is_read OR was_read THEN format('%I <> 0', name)
                                  ELSE format('(coalesce(%I, 0) IN (0%s)) IS NOT TRUE', name, numbers) END, flag), ' | ')
      INTO filled
      FROM weir.quantity_columns(m)
     WHERE m.mapping ->> 'kind' = 'sum';
    SELECT string_agg(format($keys$(SELECT coalesce(bit_or(1::bigint << (hashtext(weir_key::text) & 63)), 0)
                                      FROM jsonb_path_query(%I::jsonb, %L) weir_key)$keys$, name, number_keys_path), ' | ')
      INTO json_keys
      FROM weir.quantity_columns(m)
     WHERE m.mapping ->> 'kind' = 'sum' AND is_read AND NOT is_number;
    IF json_keys IS NOT NULL THEN -- like the value, it reads no document outside the filter
        json_keys := format(E'CASE WHEN (%s\n) THEN %s END', sql ->> 'where', json_keys);
    END IF;
    -- A line ends after each piece of the settings, which may end in a comment.
    RETURN format($query$
        SELECT array_agg(ROW($1, at, until, %1$s, inside, excluded, key, tenant_key, dimensions, value, inputs,
                             written_by, filled, number_keys)::weir.compared_rows)
          FROM (SELECT (%2$s
                       )::timestamptz AS at, (%3$s
                       )::timestamptz AS until, (%4$s
                       ) IS TRUE AS inside, (%5$s) IS FALSE AS excluded, %6$s AS key, (%7$s
                       )::text AS tenant_key, (%8$s
                       )::jsonb AS dimensions, CASE WHEN (%4$s
                       ) THEN (%9$s
                       )::numeric END AS value, %10$s AS inputs, xmin AS written_by, (%15$s)::bigint AS filled,
                       (%16$s)::bigint AS number_keys
                  FROM %11$s %12$I
                 WHERE %13$s AND (%14$s
                       )::timestamptz >= $2) r$query$,
        seen_at, sql ->> 'at', sql ->> 'until', sql ->> 'where', weir.own_filter(sql ->> 'where'), m.row_key,
        sql ->> 'tenant', sql ->> 'dimensions', sql ->> 'value', coalesce(inputs, quote_literal('')),
        m.mapping ->> 'table', (parse_ident(m.mapping ->> 'table'))[2], condition, recent_by, coalesce(filled, '0'),
        coalesce(json_keys, '0'));
END
$function$;

-- Calls weir.cover_differences, and returns what stays billed for the rows that were deleted. If vanished rows were billed
-- 300, and 100 of that covers a row that has only got a new key, that is 200.
CREATE OR REPLACE FUNCTION weir.cover_and_sum_deleted(m weir.followed_meters, c weir.comparisons)
 RETURNS numeric
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    vanished       numeric;
    lacking_before numeric;
    lacking_after  numeric;
BEGIN
    SELECT -sum(lacking) INTO vanished
      FROM weir.row_differences d
     WHERE pass = c.pass AND cause = 'vanished' AND at >= c.rows_from
       AND NOT EXISTS (SELECT FROM weir.usage u -- the pass hasn't read a row that was written meanwhile
                        WHERE xact >= pg_snapshot_xmin(c.snapshot) AND NOT pg_visible_in_snapshot(xact, c.snapshot)
                          AND (u.meter, u.key) = (m.meter, d.key))
       AND NOT EXISTS (SELECT FROM weir.waiting_usage w -- that isn't billed yet
                        WHERE (w.source, w.meter, w.usage ->> 'key') = (m.source, m.meter, d.key) AND NOT w.usage ? 'compared');
    SELECT coalesce(sum(lacking), 0) INTO lacking_before FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished';
    PERFORM weir.cover_differences(c.pass);
    SELECT coalesce(sum(lacking), 0) INTO lacking_after FROM weir.row_differences WHERE pass = c.pass;
    RETURN vanished - (lacking_before - lacking_after);
END
$function$;
REVOKE ALL ON ROUTINE weir.cover_and_sum_deleted(weir.followed_meters,weir.comparisons) FROM PUBLIC;

-- Returns a sentence for each running row whose key isn't among those that its table has. No trigger has seen it go, so
-- weir can only end it now. The sentence has the statement that ends it earlier.
CREATE OR REPLACE FUNCTION weir.describe_vanished_spans(m weir.followed_meters, present text[])
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    most constant int := 20;
    gone record;
    told int := 0;
BEGIN
    FOR gone IN
        SELECT s.key, piece.key AS piece, piece.tenant_key, piece.value, piece.dimensions, count(*) OVER () AS rows,
               date_trunc('second', greatest(s.seen_at, piece.at) + interval '1 second') AS last_seen
          FROM weir.spans s, weir.stored_reading(pieces -> -1) piece
         WHERE s.meter = m.meter AND starts_with(s.key, m.source || ':') AND piece.at < now() AND piece.until > now()
           AND NOT EXISTS (SELECT FROM unnest(present) k WHERE k = s.key)
         ORDER BY piece.value DESC, s.key
    LOOP
        IF told = most THEN
            RETURN NEXT format('%s more running rows of %s have vanished, and are billed until now. This lists the ends of all: '
                               'SELECT * FROM weir.usage WHERE xact = %L AND meter = %L AND value = 0;',
                               gone.rows - most, m.mapping ->> 'table', pg_current_xact_id(), m.meter);
            RETURN;
        END IF;
        told := told + 1;
        RETURN NEXT format('The running row %s of tenant %s has vanished from %s unseen, so its size of %s is billed to %s until '
                           'now. weir last saw it at %s. To refund the time after its real end, put that end into: '
                           'INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key) VALUES (%L, %L, 0, %L, %L, %L);',
                           gone.key, gone.tenant_key, m.mapping ->> 'table', trim_scale(gone.value), m.meter, gone.last_seen,
                           gone.tenant_key, m.meter, gone.last_seen, gone.dimensions, gone.piece);
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.describe_vanished_spans(weir.followed_meters,text[]) FROM PUBLIC;

-- Describes the empty rows of a pass if their share has risen and stays up, as when one of several services renames a
-- key. Otherwise it returns NULL. recent_share is that of the last day.
--
-- The rise began where the empty rows so far lag furthest behind the average. It counts in two cases:
--
--   - The new empty rows hold a number in a column or under a key where the others have none.
--   - They are NULL, and have been for over a day, which rules out most outages and queued jobs.
--
-- A weekend isn't such a rise: its empty rows are a larger share, but no more in number. Nor is a new kind of row that
-- another meter bills, such as images beside tokens.
CREATE OR REPLACE FUNCTION weir.find_emptier_rows(m weir.followed_meters, c weir.comparisons, recent_share double precision)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    least_rise   constant float8 := 0.08;
    looked_up    boolean := weir.has_lookup(m.mapping ->> 'value');
    a_day_ago    timestamptz := c.began_at - interval '26 hours';
    n            record;
    before_share float8;
    after_share  float8;
    extra_rows   float8; -- that are empty beyond the share before
    deviations   float8; -- how many standard deviations the share has risen: the first 25 rows may lack failures by chance
    has_moved    boolean;
    has_lasted   boolean;
BEGIN
    WITH rows AS MATERIALIZED (
        SELECT * FROM weir.rows_with_quantities(m, c, looked_up)
    ), usual AS (
        SELECT bit_or(filled) AS filled, bit_or(number_keys) AS number_keys FROM rows WHERE NOT empty
    ), turn AS (
        SELECT at
          FROM (SELECT at, sum(empty::int - (SELECT avg(empty::int)::float8 FROM rows)) OVER (ORDER BY at) AS lead FROM rows) summed
         ORDER BY lead, at
         LIMIT 1
    ), placed AS (
        SELECT *, at > (TABLE turn) AS after,
               empty AND (filled & ~(SELECT filled FROM usual) <> 0 OR number_keys & ~(SELECT number_keys FROM usual) <> 0) AS elsewhere
          FROM rows
    )
    SELECT count(*) FILTER (WHERE NOT after) AS before, count(*) FILTER (WHERE NOT after AND empty) AS before_empty,
           count(*) FILTER (WHERE after) AS after, count(*) FILTER (WHERE after AND empty) AS after_empty,
           greatest(1, extract(epoch FROM (TABLE turn) - min(at)) / 86400) AS days_before,
           greatest(1, extract(epoch FROM max(at) - (TABLE turn)) / 86400) AS days_after,
           count(*) FILTER (WHERE elsewhere AND NOT after) AS before_elsewhere,
           count(*) FILTER (WHERE elsewhere AND after) AS after_elsewhere,
           count(*) FILTER (WHERE after AND at < a_day_ago) AS old,
           count(*) FILTER (WHERE after AND at < a_day_ago AND empty AND value IS NULL) AS old_nulls,
           percentile_disc('{0.25,0.75}'::float8[]) WITHIN GROUP (ORDER BY at) FILTER (WHERE after AND empty) AS quartiles,
           min(at) FILTER (WHERE after AND empty) AS since,
           coalesce(max(key) FILTER (WHERE after AND elsewhere), max(key) FILTER (WHERE after AND empty)) AS key
      INTO n
      FROM placed;
    IF n.before < 20 OR n.after_empty < 20 THEN
        RETURN NULL;
    END IF;

    before_share := n.before_empty::float8 / n.before;
    after_share := n.after_empty::float8 / n.after;
    IF least(after_share, recent_share) < greatest(before_share + least_rise, 2 * before_share) THEN
        RETURN NULL;
    ELSIF n.after_empty / n.days_after < 1.5 * n.before_empty / n.days_before THEN
        RETURN NULL;
    END IF;

    extra_rows := (after_share - before_share) * n.after;
    deviations := (after_share - before_share)
                  / sqrt((n.before_empty + n.after_empty)::float8 / (n.before + n.after) * (1.0 / n.before + 1.0 / n.after));
    has_moved := n.after_elsewhere > extra_rows / 2 AND n.after_elsewhere > 20 * n.before_elsewhere AND deviations >= 3
                 AND (recent_share >= 0.25 OR n.quartiles[2] - n.quartiles[1] > interval '90 min');
    has_lasted := n.old_nulls >= 10 AND n.old_nulls >= (before_share + least_rise) * n.old AND deviations >= 4.5;
    IF NOT (has_moved OR has_lasted) THEN
        RETURN NULL;
    END IF;

    PERFORM
       FROM weir.rows_with_quantities(m, c, looked_up) r
       JOIN (SELECT DISTINCT meter, key
               FROM weir.usage
              WHERE at >= n.since AND meter IN (SELECT meter FROM weir.followed_meters WHERE source = m.source AND meter <> m.meter)
            ) other USING (key)
      GROUP BY other.meter
     HAVING count(*) FILTER (WHERE empty) > extra_rows / 2 AND count(*) FILTER (WHERE NOT empty) < (n.after - n.after_empty) / 10.0;
    IF FOUND THEN
        RETURN NULL;
    END IF;
    RETURN jsonb_build_object('rows', n.after_empty, 'since', n.since, 'key', n.key, 'share', after_share, 'usual_share', before_share);
END
$function$;
REVOKE ALL ON ROUTINE weir.find_emptier_rows(weir.followed_meters,weir.comparisons,double precision) FROM PUBLIC;

-- Describes the newest rows of a pass if all or most have stopped getting a quantity, as when the application writes it
-- into another column. Otherwise it returns NULL.
--
-- Failed streams leave some rows empty, and most rows are empty for a meter that is rarely used. So only a change counts.
--
-- Queued jobs and a burst of cache hits are such a change too. So it must last for hours, unless the empty rows fill
-- a column that the others don't.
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
    lasts     boolean;
BEGIN
    SELECT coalesce(avg(inserted_at - at), '0') INTO delay
      FROM (SELECT * FROM weir.usage WHERE meter = m.meter AND inserted_at - at BETWEEN '0' AND '1 hour' LIMIT 1000) sample;

    WITH counted AS (
        SELECT *
          FROM weir.rows_with_quantities(m, c, looked_up)
         WHERE NOT empty OR at <= c.began_at - 2 * delay AND (at < m.remapped_at) IS NOT TRUE
    ), placed AS ( -- the run is the empty rows after the last filled one
        SELECT *, at > (SELECT coalesce(max(at), '-infinity') FROM counted WHERE NOT empty) AS in_run,
               at > (SELECT max(at) - interval '24 hours' FROM counted) AS in_last_day
          FROM counted
    )
    SELECT count(*) AS rows, count(*) FILTER (WHERE empty) AS empty,
           count(*) FILTER (WHERE in_run) AS run, min(at) FILTER (WHERE in_run) AS run_from, max(at) AS newest,
           min(key) FILTER (WHERE in_run) AS run_key,
           count(*) FILTER (WHERE in_last_day) AS day, count(*) FILTER (WHERE in_last_day AND empty) AS day_empty,
           min(at) FILTER (WHERE in_last_day AND empty) AS day_from, min(key) FILTER (WHERE in_last_day AND empty) AS day_key,
           count(*) FILTER (WHERE in_run AND value IS NULL AND at < c.began_at - interval '3 hours') AS overdue,
           percentile_disc('{0.25,0.75}'::float8[]) WITHIN GROUP (ORDER BY at) FILTER (WHERE in_last_day AND empty) AS day_quartiles,
           bit_or(filled) FILTER (WHERE in_last_day AND empty) & ~bit_or(filled) FILTER (WHERE NOT empty) <> 0 AS other_column
      INTO n
      FROM placed;

    usual := (n.empty - n.run + 0.5) / (n.rows - n.run + 1);
    IF n.run = n.rows THEN -- there is no filled row to go by
        stopped := n.run > 0 AND c.result ->> 'stopped' IS NOT NULL
                OR n.run >= 20 AND n.run_from < c.began_at - interval '1 hour'
                   AND (SELECT count(*) FROM weir.followed_meters WHERE source = m.source) = 1;
    ELSE -- If one stream in five fails, four in a row do so in under 1 of 200 cases. A short outage doesn't count either.
        lasts := n.overdue >= 3 OR n.newest - n.run_from > interval '3 hours';
        stopped := (lasts OR n.other_column) AND n.run >= 3 AND usual < 0.5 AND n.run * ln(usual) < ln(0.005)
               AND (2 * n.run >= n.day OR n.run >= 20 AND n.newest - n.run_from > interval '3 hours');
    END IF;
    IF stopped THEN
        RETURN jsonb_build_object('rows', n.run, 'since', n.run_from, 'key', n.run_key, 'share', 1,
                                  'usual_share', CASE WHEN n.run < n.rows THEN usual ELSE 0 END);
    END IF;

    -- Some writers still fill the column: half of the last day is empty, after under a fifth before.
    lasts := n.day_quartiles[2] - n.day_quartiles[1] > interval '90 min';
    IF (lasts OR n.other_column) AND n.day_empty >= 20 AND 2 * n.day_empty >= n.day
       AND n.rows - n.day >= 20 AND 5 * (n.empty - n.day_empty) < n.rows - n.day THEN
        RETURN jsonb_build_object('rows', n.day_empty, 'since', n.day_from, 'key', n.day_key,
                                  'share', n.day_empty::float8 / n.day,
                                  'usual_share', (n.empty - n.day_empty)::float8 / (n.rows - n.day));
    END IF;
    RETURN NULL;
END
$function$;

-- Compares the rows that a pass has read with what they were billed, acts on the differences, and stores the result.
-- It reads no table of the application's. If the pass is void, it fails with serialization_failure.
--
-- The scratch tables have no useful statistics, so all joins are hash joins, whose work grows with the rows whatever the
-- planner expects. A relay's connection allows only nested loops over indexes, so each of its settings is undone here.
CREATE OR REPLACE FUNCTION weir.finish_comparison(pass_id uuid)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET enable_nestloop TO 'off'
 SET enable_mergejoin TO 'off'
 SET enable_hashjoin TO 'on'
 SET enable_seqscan TO 'on'
 SET enable_bitmapscan TO 'on'
 SET seq_page_cost TO '1'
 SET random_page_cost TO '4'
 SET cpu_index_tuple_cost TO '0.005'
 SET plan_cache_mode TO 'force_custom_plan'
 SET max_parallel_workers_per_gather TO '0'
 SET work_mem TO '32MB'
 SET lock_timeout TO '10s'
 SET jit TO 'off'
AS $function$
DECLARE
    c       weir.comparisons;
    m       weir.followed_meters;
    partial boolean;
    summary jsonb;
    deleted numeric;
    kept    bigint;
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
        summary := summary || weir.judge_empty_rows(m, c);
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
        deleted := weir.cover_and_sum_deleted(m, c);
        IF NOT partial AND c.rows_failed = 0 AND deleted > 0 THEN -- rows that weren't read look deleted too
            summary := summary || jsonb_build_object('deleted', trim_scale(deleted)::text);
        END IF;
        PERFORM weir.take_back_repeats(m, c);
        PERFORM weir.offer_differences(m, c.pass, c.began_at);
        PERFORM weir.withdraw_repeats(m, c);
    END IF;

    summary := summary || jsonb_build_object('earlier_bills', weir.find_earlier_bills(m, c));

    SELECT count(*) INTO kept FROM weir.compared_rows WHERE pass = c.pass;
    UPDATE weir.comparisons
       SET compared_at = began_at,
           result = summary,
           next_edge = least(date_trunc('month', now()) + interval '1 month',
                             (SELECT min(at) FROM weir.edges WHERE learnt IS NULL AND at > now()))
     WHERE pass = c.pass;
    PERFORM weir.end_comparison(c.pass, NULL);

    -- This comes last, and gives way at once, since listing a table's partitions locks them.
    SET LOCAL lock_timeout = '100ms';
    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (c.source, c.meter);
    IF NOT FOUND OR weir.comparison_basis(m) IS DISTINCT FROM c.basis OR weir.comparison_obstacle(m) IS NOT NULL
       OR c.rows_read <> kept
       OR EXISTS (SELECT FROM weir.usage_partitions WHERE emptied_at > c.began_at) THEN
        RAISE serialization_failure USING MESSAGE = 'the table, its settings or the kept usage changed during the comparison';
    END IF;
END
$function$;

-- Returns a query that shows the first row of a followed table for which a meter's SQL fails, or NULL if there is none.
--
-- It counts the readings up to the error, and then as many rows. Both scans have the same snapshot, since the function is
-- stable, and the same order, because of its settings.
CREATE OR REPLACE FUNCTION weir.first_unreadable_row(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET synchronize_seqscans TO 'off'
 SET enable_indexonlyscan TO 'off'
 SET max_parallel_workers_per_gather TO '0'
AS $function$
DECLARE
    readings refcursor;
    reading  record;
    readable bigint := 0;
    place    record;
    named    text;
BEGIN
    PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
    BEGIN
        OPEN readings NO SCROLL FOR EXECUTE weir.readings_sql(ARRAY[m], m.mapping ->> 'table');
        LOOP
            FETCH readings INTO reading;
            EXIT WHEN NOT FOUND;
            readable := readable + 1;
        END LOOP;
        CLOSE readings;
        RETURN NULL;
    EXCEPTION WHEN OTHERS THEN
        IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
            RAISE;
        END IF;
    END;

    EXECUTE format('SELECT tableoid::regclass AS part, ctid, to_jsonb(t.*) AS data FROM (SELECT tableoid, ctid, * FROM %s OFFSET $1 LIMIT 1) t',
                   m.mapping ->> 'table')
       INTO place USING readable;
    IF place.ctid IS NULL THEN -- the SQL fails without any row
        RETURN NULL;
    END IF;
    -- Like weir.follow_table, it shows no text of a key but an id: that may be an address or a secret.
    SELECT string_agg(format('%I = %L', attname, place.data ->> attname::text), ' AND ' ORDER BY attnum) INTO named
      FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
     WHERE indrelid = place.part AND indisprimary
    HAVING bool_and(attname = 'id' OR atttypid = ANY ('{int2,int4,int8,uuid}'::regtype[]));
    RETURN format('SELECT * FROM %s WHERE %s', place.part, coalesce(named, format('ctid = %L', place.ctid)));
END
$function$;
REVOKE ALL ON ROUTINE weir.first_unreadable_row(weir.followed_meters) FROM PUBLIC;

-- Applies one entry of usage.tables, and reports whether that has changed anything. Only then it locks the table.
CREATE OR REPLACE FUNCTION weir.follow_table(name text, mappings jsonb)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    shared   jsonb := jsonb_path_query_first(mappings, '$.*');
    target   regclass := shared ->> 'table';
    spans    boolean := shared ->> 'kind' = 'span';
    attached boolean := EXISTS (SELECT FROM weir.views WHERE mark = 'weir_xact' AND target = ANY (tables));
    changed  boolean := attached;
    key_index oid; -- NULL: the primary key
    keys     text;
    given    record;
    was      weir.followed_meters;
    m        weir.followed_meters;
    since    timestamptz;
    ahead    timestamptz; -- of the latest event that is recorded, which may lie in the future
    renamed  text; -- a pattern for quotes, and for the old and new names of columns
BEGIN
    PERFORM set_config('TimeZone', shared ->> 'zone', true);
    -- The counter of a period goes by a unique key with that period, which stays if the row returns under a new id.
    SELECT indexrelid INTO key_index
      FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
     WHERE indrelid = target AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL AND indnatts = indnkeyatts
     GROUP BY indexrelid, indisprimary
    HAVING bool_or(weir.mentions(shared ->> 'period_start', attname)) AND bool_and(attgenerated <> 'v')
       AND bool_and(attnotnull OR weir.mentions(concat_ws(' ', shared ->> 'period_start', shared ->> 'tenant'), attname))
     ORDER BY indisprimary, indexrelid::regclass::text
     LIMIT 1;
    -- A text in the key may be an address or a secret.
    SELECT string_agg(format(CASE WHEN attname = 'id' OR atttypid = ANY ('{int2,int4,int8,uuid}'::regtype[]) THEN '%I'
                                  ELSE 'md5(to_json(%I)::text)' END, attname), ', ' ORDER BY array_position(indkey, attnum))
      INTO keys
      FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
     WHERE indrelid = target AND coalesce(indexrelid = key_index, indisprimary);
    IF EXISTS (SELECT FROM weir.unseen_writes(target)) THEN
        RAISE EXCEPTION 'triggers wouldn''t see all writes to %: see the limits in docs/following.md', target;
    ELSIF spans AND (keys IS NULL OR attached OR pg_partition_root(target) IS NOT NULL) THEN
        RAISE EXCEPTION 'until needs a table with a primary key, and without partitions or an attachment by mark';
    END IF;

    IF shared ->> 'kind' NOT LIKE '%counters'
       AND EXISTS (SELECT FROM weir.followed_meters WHERE source = name AND mapping <> mappings -> meter) THEN
        SELECT greatest(max(at), (SELECT max(last_at) FROM weir.windows
                                   WHERE mappings ? meter AND date_bin('1 hour', from_at, '2000-01-01Z') > now() - interval '2 days'))
               + '1 us' INTO ahead
          FROM weir.usage
         WHERE mappings ? meter AND xact >= (SELECT pg_snapshot_xmin(snapshot) FROM weir.cursors WHERE source = 'usage');
    END IF;
    FOR given IN SELECT * FROM jsonb_each(mappings) LOOP
        DELETE FROM weir.followed_meters WHERE (source, meter) = (name, given.key) RETURNING * INTO was;
        m := was;
        m.source := name;
        m.meter := given.key;
        m.mapping := given.value;
        m.relation := target;
        m.special := weir.special_columns(m.mapping);
        IF (m.mapping, m.special) IS DISTINCT FROM (was.mapping, was.special) OR was.misread IS NOT NULL THEN
            BEGIN
                m.resolved := weir.resolve_mapping(m.mapping);
                m.misread := NULL;
            EXCEPTION WHEN SQLSTATE 'WR001' THEN
                IF m.mapping IS DISTINCT FROM was.mapping THEN
                    RAISE EXCEPTION '%', SQLERRM;
                END IF;
                m.misread := SQLERRM; -- settings that are in use stay, and weir doctor fails
            END;
        END IF;
        m.row_key := format('left(concat_ws('':'', %L, %s), 240)', name,
                            coalesce(keys, format(E'extract(epoch FROM (%s\n)::timestamptz)', weir.mapping_sql(m) ->> 'at')));
        IF shared ->> 'kind' = 'period_counters' THEN -- each period of a row has its own key, as in quotas:7@2026-03-01T00:00:00
            m.row_key := format(
                E'concat(left(concat_ws('':'', %L, %s), 230), ''@'', to_char((%s\n)::timestamptz, ''YYYY-MM-DD"T"HH24:MI:SS''))', name,
                coalesce(keys, format(E'md5(concat(weir_tenant, (%s\n)::jsonb))', weir.mapping_sql(m) ->> 'dimensions')),
                weir.mapping_sql(m) ->> 'period_start');
        END IF;
        SELECT jsonb_object_agg(attname, attnum) INTO m.columns
          FROM pg_attribute, weir.mapping_pieces(weir.mapping_sql(m) || jsonb_build_object('id', keys))
         WHERE attrelid = target AND attnum > 0 AND weir.mentions(sql, attname);
        EXECUTE weir.readings_sql(ARRAY[m], format('(TABLE %s LIMIT 0)', target));
        IF (m.mapping, m.resolved, m.row_key) IS DISTINCT FROM (was.mapping, was.resolved, was.row_key)
           OR NOT weir.is_followed(m) THEN
            changed := true;
            since := CASE WHEN NOT attached AND m.mapping -> 'since' IS DISTINCT FROM was.mapping -> 'since'
                          THEN m.mapping ->> 'since' END;
            IF since < coalesce(was.began, 'infinity') THEN
                m.began := since;
                m.unread := range_merge(tstzrange(since, was.began), coalesce(was.unread, 'empty'));
                m.trusted_at := CASE WHEN was.unread IS NULL
                    AND NOT EXISTS (SELECT FROM weir.windows WHERE meter = m.meter AND last_at <@ m.unread)
                    AND NOT EXISTS (SELECT FROM weir.usage WHERE meter = m.meter AND at <@ m.unread) THEN now() END;
            END IF;
            EXECUTE format('LOCK %s IN %s EXCLUSIVE MODE', target,
                           CASE WHEN attached THEN 'ACCESS' ELSE 'SHARE ROW' END);
            IF m.began IS NULL THEN -- after the newest row, if that is quick to find
                EXECUTE format(E'SELECT CASE WHEN count(*) = 50000 THEN $1 ELSE least($1, coalesce(max(coalesce(%s,
                                 (%s\n)::timestamptz)) + ''1 us'', ''-infinity'')) END FROM (TABLE %s LIMIT $2) %I',
                               shared ->> 'until', shared ->> 'at', target, (parse_ident(shared ->> 'table'))[2])
                   INTO m.began
                  USING clock_timestamp(), CASE WHEN shared ->> 'kind' LIKE '%counters' THEN 0 ELSE 50000 END;
            END IF;
            IF spans OR was.digest IS NOT NULL AND NOT weir.is_followed(was) THEN
                m.unread := tstzrange(least(lower(m.unread), m.mapped_from), NULL);
                m.trusted_at := CASE WHEN spans AND since IS NOT NULL AND was.began > now() - interval '90 days'
                                     THEN m.trusted_at
                                     WHEN was.began IS NULL THEN CASE WHEN since IS NULL THEN now() ELSE m.trusted_at END END;
            END IF;
            SELECT concat('"', string_agg(format('|\m%s\M', regexp_replace(col, '\W', '.', 'g')), '')) INTO renamed
              FROM jsonb_each(was.columns) a JOIN jsonb_each(m.columns) b USING (value), unnest(ARRAY[a.key, b.key]) col
             WHERE a.key <> b.key;
            IF EXISTS (SELECT FROM jsonb_each_text(weir.mapping_sql(was) - '{table,since}'::text[])
                        WHERE regexp_replace(value, renamed, '', 'g') <> regexp_replace(weir.mapping_sql(m) ->> key, renamed, '', 'g'))
               OR shared ->> 'kind' = 'period_counters' AND m.row_key <> was.row_key THEN -- its shares may have other keys
                m.mapped_from := clock_timestamp();
                m.remapped_at := greatest(clock_timestamp(), ahead);
                m.earlier := to_jsonb(was) - 'earlier';
                m.shared_from := NULL;
            ELSIF was.began IS NULL OR was.mapped_from = was.began THEN
                m.mapped_from := m.began;
            END IF;
            IF since IS NOT NULL AND greatest(since, was.began) < m.remapped_at AND NOT spans THEN
                m.admitted := tstzrange(greatest(since, was.began), m.remapped_at);
            END IF;
        END IF;
        INSERT INTO weir.followed_meters SELECT m.*;
    END LOOP;
    IF attached THEN
        PERFORM weir.convert_attachment(name, target);
    END IF;
    IF EXISTS (SELECT FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
                WHERE p.oid = to_regproc('weir.table_' || name) AND proowner <> nspowner) THEN
        changed := true;
    END IF;
    IF changed THEN
        PERFORM weir.create_triggers(name, target);
    END IF;
    RETURN changed;
END
$function$;

-- Reports whether a table or one of its partitions has rows, or had until recently. It needs no privilege on the table,
-- and goes by the statistics while that is locked.
CREATE OR REPLACE FUNCTION weir.has_rows(target regclass)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10ms'
AS $function$
BEGIN
    RETURN EXISTS (SELECT FROM (SELECT target UNION SELECT relid FROM pg_partition_tree(target)) tree (part)
                    WHERE pg_relation_size(part) > 0);
EXCEPTION WHEN lock_not_available THEN
    RETURN pg_stat_get_live_tuples(target) > 0;
END
$function$;
REVOKE ALL ON ROUTINE weir.has_rows(regclass) FROM PUBLIC;

-- Says whether rows of a followed table have stopped getting a quantity. It returns these parts of a pass's result, and
-- reads those of the pass before:
--
--   stopped      the empty rows, as {rows, since, key}; also their share of the rows since then, and the usual share
--   empty_share  the share of empty rows that a day has had in the last weeks, while nothing was stopped
--   meant        the share that a person has accepted, and when: see weir.accept_empty_rows
--
-- Say 2 % of the rows were empty, and 34 % are since Monday. A week later the pass reads no row from before Monday. So
-- the finding is kept until the last day is back within a quarter of the way from the usual share: under 10 %.
CREATE OR REPLACE FUNCTION weir.judge_empty_rows(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known        jsonb := nullif(c.result -> 'stopped', 'null');
    known_share  float8 := coalesce(known ->> 'share', '1'); -- release 0.6.0 stored no shares
    usual_share  float8 := coalesce(known ->> 'usual_share', '0');
    meant        jsonb := nullif(c.result -> 'meant', 'null');
    meant_share  float8 := meant ->> 'share';
    empty_share  float8 := c.result ->> 'empty_share';
    looked_up    boolean := weir.has_lookup(m.mapping ->> 'value');
    n            record;
    recent_share float8 := 0;
    stopped      jsonb;
    weight       float8;
BEGIN
    IF EXISTS (SELECT FROM weir.compared_rows WHERE pass = c.pass AND inside AND coalesce(value, 0) = 0) THEN
        WITH rows AS MATERIALIZED (
            SELECT at, empty FROM weir.rows_with_quantities(m, c, looked_up)
        )
        SELECT count(*) FILTER (WHERE in_last_day) AS day, avg(empty::int) FILTER (WHERE in_last_day) AS day_share,
               avg(empty::int) AS share, count(*) FILTER (WHERE empty) AS empty,
               count(*) FILTER (WHERE empty AND at >= (known ->> 'since')::timestamptz) AS empty_since_known
          INTO n
          FROM (SELECT *, at > (SELECT max(at) - interval '24 hours' FROM rows) AS in_last_day FROM rows) placed;
        recent_share := coalesce(CASE WHEN n.day >= 20 THEN n.day_share ELSE n.share END, 0);

        IF (known ->> 'rows')::bigint >= 20 AND recent_share >= greatest(0.04, usual_share + (known_share - usual_share) / 4) THEN
            stopped := known || jsonb_build_object('rows', greatest((known ->> 'rows')::bigint, n.empty_since_known));
        ELSIF n.empty > 0 AND (meant IS NULL OR recent_share > meant_share + (1 - meant_share) / 4) THEN
            stopped := weir.find_stopped(m, c);
            -- Jobs that take days, or a cleanup of old failures, make the newest rows emptier in every pass.
            IF stopped IS NULL AND n.empty >= 20 AND recent_share >= greatest(0.08, 2 * empty_share) THEN
                stopped := weir.find_emptier_rows(m, c, recent_share);
            END IF;
        END IF;
    END IF;

    IF stopped IS NULL AND c.rows_read >= 100 THEN -- a moving average over about two weeks
        weight := weir.clamp(extract(epoch FROM c.began_at - c.compared_at) / (14 * 86400), 0, 1);
        empty_share := coalesce(empty_share + weight * (recent_share - empty_share), recent_share);
    END IF;
    IF recent_share < meant_share / 4 AND (meant ->> 'at')::timestamptz < c.began_at - interval '1 day' THEN
        meant := NULL; -- the rows have their quantities again
    END IF;
    RETURN jsonb_build_object('stopped', stopped, 'empty_share', empty_share, 'meant', meant);
END
$function$;
REVOKE ALL ON ROUTINE weir.judge_empty_rows(weir.followed_meters,weir.comparisons) FROM PUBLIC;

-- Returns the usage that the change of a summed event bills, and notes the row's new shares. A refund or a move takes
-- only what was billed for the row, from those who were billed. If that isn't known, it returns NULL and notes nothing.
--
-- Say a row of 100 tokens was billed 200 to tenant A, at a looked-up price of 2. The price has become 3, and now the row
-- falls to 50 tokens. Its readings are 300 and 150, but the refund isn't 150:
--
--   1. What was billed, and to whom?   weir.evidence_of_bill   the shares have it all: 200 to A
--   2. What is owed from now on?       weir.owed_at_own_price  half of the tokens, so 100
--   3. Who gets the difference?        weir.divide_change      -100 to A
--   4. Note that for the next change.  weir.note_shares        100 to A
CREATE OR REPLACE FUNCTION weir.measure_change(m weir.followed_meters, w weir.waiting_usage)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    -- weir.change_of_sum has filled w.was. If the row predates its meter's settings, the earlier ones have read it too.
    old               weir.reading := weir.stored_reading(w.was -> 0);
    new               weir.reading := weir.stored_reading(w.was -> 1);
    predates          boolean := jsonb_array_length(w.was) > 2;
    original          weir.reading := weir.stored_reading(coalesce(w.was -> 2, w.was -> 0)); -- old, by the settings of its time
    earlier_new_value numeric := w.was ->> 3;

    billed_by     weir.followed_meters := jsonb_populate_record(m, CASE WHEN predates THEN m.earlier ELSE '{}' END);
    price_varies  boolean := weir.varies(billed_by.mapping);
    tenant_varies boolean := weir.has_lookup(m.mapping ->> 'tenant');
    expired       boolean := old.at < now() - interval '90 days'; -- its shares may have been removed
    old_value     numeric := coalesce(old.value, 0);
    new_value     numeric := coalesce(new.value, 0);
    late_insert   tid := weir.overtaken_insert(w, old);
    noted         record;
    evidence      text;
    unshared      weir.reading; -- what was billed beyond the shares
    billed        numeric;
    accounted_for numeric;      -- how much of the row's new value its shares will account for
    owed_before   numeric;
    owed_after    numeric;
    divided       record;
    bill          weir.reading[];
BEGIN
    -- 1. What was billed, and to whom?
    SELECT array_agg(ctid) AS places, coalesce(sum(value), 0) AS billed, coalesce(sum(seen), 0) AS seen, bool_or(whole) AS whole,
           array_agg(weir.new_reading(meter, new.kind, key, tenant_key, at, dimensions, value) ORDER BY noted_at) AS shares
      INTO noted
      FROM weir.row_shares
     WHERE (key, meter) = (old.key, w.meter) AND (noted_at <= w.noted_at OR ctid = late_insert)
       AND (row_at = old.at OR predates AND original.at IS DISTINCT FROM old.at);
    evidence := weir.evidence_of_bill(m, billed_by, old, original, predates, expired, noted.whole, noted.billed);

    unshared := original;
    IF evidence = 'shares' THEN
        unshared.value := 0;
    ELSIF evidence = 'amount' THEN
        unshared.tenant_key := NULL;
    ELSIF evidence = 'none' AND w.reason = 'approved' THEN -- a person says to believe today's settings
        unshared := old;
        predates := false;
    ELSIF evidence = 'none' THEN
        IF w.reason = 'moving' OR old.value = new.value AND (expired OR old.tenant_key IS NULL) THEN
            RETURN '{}'; -- whatever was billed stays as it is
        END IF;
        RETURN NULL;
    END IF;
    unshared.value := coalesce(unshared.value, 0);
    unshared.value := weir.clamp(unshared.value - noted.seen, 0, unshared.value);
    billed := noted.billed + unshared.value;
    accounted_for := new_value + CASE WHEN predates THEN 0 ELSE noted.seen + unshared.value - old_value END;

    -- 2. What is owed from now on?
    IF w.reason = 'moving' THEN
        owed_before := 0;
        owed_after := 0;
    ELSIF predates THEN
        owed_before := billed;
        owed_after := weir.owed_after_new_settings(billed, old_value, new.value, earlier_new_value);
    ELSIF price_varies AND weir.has_primary_key(m) THEN
        owed_before := billed;
        owed_after := weir.owed_at_own_price(billed, old.value, new.value);
    ELSIF new_value = 0 AND old_value <> 0 AND accounted_for = 0 AND weir.has_primary_key(m) THEN
        owed_before := billed; -- all is refunded, even if a data migration has changed the row's value since
        owed_after := new_value;
    ELSE
        owed_before := old_value;
        owed_after := new_value;
    END IF;

    -- 3. Who gets the difference?
    SELECT * INTO divided FROM weir.divide_change(w, old, new, noted.shares || unshared, owed_before, owed_after);
    IF divided.corrections IS NULL THEN
        RETURN NULL;
    END IF;
    new := divided.charge;
    IF new.value <> 0 AND NOT weir.recordable(new) THEN -- it waits as invalid
        PERFORM weir.record_changes(w.source, NULL, ARRAY[new], w.noted_at, 'approved');
        new.value := 0;
    END IF;
    bill := divided.corrections || new;

    -- 4. Note that for the next change.
    DELETE FROM weir.row_shares WHERE ctid = ANY (noted.places) AND key = old.key;
    PERFORM weir.note_shares(w, new, divided.payers || bill, accounted_for,
                             is_whole => (predates OR new.at < m.remapped_at) IS TRUE,
                             row_varies => tenant_varies OR price_varies);
    RETURN bill;
END
$function$;

-- Returns the place in weir.row_shares of a row's INSERT if weir has seen it only after this change of the row.
--
-- That happens if an AFTER INSERT trigger of the application's corrects the new row: Postgres runs that UPDATE, and its
-- triggers, before weir's trigger for the INSERT. A row that was changed, deleted and inserted again has the same order.
-- But then the INSERT isn't the row's first, or doesn't lead to the value that the change begins with.
CREATE OR REPLACE FUNCTION weir.overtaken_insert(w weir.waiting_usage, old weir.reading)
 RETURNS tid
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN (
        WITH shares AS MATERIALIZED (
            SELECT ctid AS place, row_at, noted_at, inserted, seen FROM weir.row_shares WHERE (key, meter) = (old.key, w.meter)
        ), first_insert AS (
            SELECT * FROM shares WHERE inserted AND row_at = old.at ORDER BY noted_at LIMIT 1
        )
        SELECT place
          FROM first_insert
         WHERE noted_at > w.noted_at
           AND old.value = seen + (SELECT coalesce(sum(seen), 0) FROM shares WHERE row_at = old.at AND noted_at <= w.noted_at));
END
$function$;
REVOKE ALL ON ROUTINE weir.overtaken_insert(weir.waiting_usage,weir.reading) FROM PUBLIC;

-- Is the part of weir.record_changes for inserted rows of any kind, and for usage that has waited.
CREATE OR REPLACE FUNCTION weir.record_new_rows(source text, news weir.reading[], moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    new         weir.reading;
    entries     weir.reading[];
    late_before timestamptz := moment - interval '72 hours'; -- older rows may be a backfill
    late_rows   int := 0;
BEGIN
    FOREACH new IN ARRAY news LOOP
        IF new.kind LIKE '%counters' AND handling <> 'approved' THEN
            CONTINUE WHEN new.paused;
            new.at := weir.counter_time(new, moment);
            new.inserted := new.kind = 'period_counters' AND new.value > 0 AND handling IN ('usual', 'loaded');
        END IF;

        IF handling = 'usual' THEN
            IF new.kind IN ('sum', 'count', 'span') THEN
                new.inserted := true;
            END IF;
            -- A new event is billed even if it is dated a little before billing began. A person decides on an older one.
            IF new.at < new.began AND new.kind <> 'span' THEN
                IF weir.is_new_row(source, new, inserted => true) THEN
                    new.began := NULL;
                    IF new.at < moment - interval '24 hours' THEN
                        new.reason := 'old';
                    END IF;
                END IF;
            END IF;
            IF coalesce(new.until, new.at) < late_before THEN
                late_rows := late_rows + 1;
            END IF;
        END IF;

        -- An approved span may be a change that has waited. Without a value, it refunds the row.
        IF NOT weir.bills_nothing(new) OR new.kind = 'span' AND handling = 'approved' THEN
            entries := entries || new;
        END IF;
    END LOOP;

    -- A connection's first 20 late rows don't wait, so that an application's test with a frozen clock sees its bill.
    IF late_rows > 0 THEN
        late_rows := late_rows + concat(0, substring(current_setting('weir.aged', true) FROM '^[0-9]{1,2}'))::int;
        PERFORM set_config('weir.aged', least(late_rows, 20)::text, false);
        PERFORM set_config('weir.backdated', (late_rows <= 20)::text, true); -- for weir.late_changes_before
        IF late_rows <= 20 THEN
            late_before := '-infinity';
        END IF;
    END IF;
    PERFORM weir.record_entries(source, entries, moment, handling, late_before);
END
$function$;

-- Bills a row with a start and an end as it is now. These are the rules for such rows.
-- change says what has happened to the row:
--
--   written  it was inserted or updated
--   deleted  it ends now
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
    -- A change that waits needs the pieces, or it would bill the row again.
    IF change = 'deleted' AND (o.key IS NULL OR NOT EXISTS (SELECT FROM weir.waiting_usage WHERE usage ->> 'key' = o.key COLLATE "C")) THEN
        DELETE FROM weir.spans WHERE (meter, key) = (known.meter, known.key);
    ELSE
        INSERT INTO weir.spans (meter, key) VALUES (n.meter, n.key)
            ON CONFLICT (meter, key) DO UPDATE SET seen = to_jsonb(n), pieces = to_jsonb(kept),
                                                   seen_at = CASE WHEN change IN ('deleted', 'adopted') THEN known.seen_at ELSE moment END;
    END IF;
END
$function$;

-- Returns the rows of a pass that should have a quantity, and says which of them are empty.
--
-- A row is empty if it is inside the filter, its own columns give it NULL or 0, and it was never billed. A row that only
-- lacks its price isn't: weir.find_unpriced reports that.
CREATE OR REPLACE FUNCTION weir.rows_with_quantities(m weir.followed_meters, c weir.comparisons, looked_up boolean)
 RETURNS TABLE(key text, at timestamp with time zone, value numeric, filled bigint, number_keys bigint, empty boolean)
 LANGUAGE sql
 STABLE
AS $function$
SELECT r.key, r.at, r.value, r.filled, r.number_keys,
       coalesce(r.value, 0) = 0 AND d.key IS NULL AND refunded.key IS NULL
       AND (NOT looked_up OR weir.lacks_own_input(inputs) AND inputs NOT IN (
           SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0))
  FROM weir.compared_rows r
  LEFT JOIN weir.row_differences d USING (pass, key, at)
  LEFT JOIN (SELECT DISTINCT key, at FROM weir.usage WHERE meter = m.meter AND value < 0) refunded USING (key, at)
 WHERE pass = c.pass AND inside AND r.at BETWEEN c.rows_from AND c.began_at
   AND NOT EXISTS (SELECT FROM weir.row_notes WHERE (meter, key, note) = (m.meter, r.key, 'moving'))
$function$;
REVOKE ALL ON ROUTINE weir.rows_with_quantities(weir.followed_meters,weir.comparisons,boolean) FROM PUBLIC;

-- Bills or dismisses the usage that a followed table has set aside for one reason, up to a time. It returns that usage.
-- Rows that have stopped getting a quantity set nothing aside, but a person dismisses them in the same way.
CREATE OR REPLACE FUNCTION weir.settle_waiting(name text, why text, up_to timestamp with time zone, bill boolean)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF why = 'stopped' AND bill THEN
        RAISE EXCEPTION 'rows without a quantity can''t be billed: correct the meter''s value, or add --dismiss if they are meant';
    ELSIF why = 'stopped' THEN
        RETURN QUERY SELECT * FROM weir.accept_empty_rows(name, up_to);
        RETURN;
    END IF;
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    RETURN QUERY
    SELECT * FROM weir.settle_rows(ARRAY(SELECT id FROM weir.waiting_usage WHERE (source, reason) = (name, why) AND noted_at <= up_to), bill);
END
$function$;

-- Names the first five of some tables, as in "a.t, b.t, c.t, d.t, e.t and 12 more".
CREATE OR REPLACE FUNCTION weir.some_tables(tables oid[])
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT array_to_string((array_agg(t::regclass::text ORDER BY t::regclass::text))[:5], ', ')
       || CASE WHEN count(*) > 5 THEN format(' and %s more', count(*) - 5) ELSE '' END
  FROM unnest(tables) t
$function$;
REVOKE ALL ON ROUTINE weir.some_tables(oid[]) FROM PUBLIC;

-- Notes who has paid for the overbilled rows of a pass, and takes back what one tenant was billed a second time.
--
-- A row that is deleted and inserted again, as by pg_partman, gets an entry that repeats all of its earlier usage:
-- 60, 40, and then 100. A row that doubles has such an entry too, but no surplus. If its price then halves, it seems to
-- have one. So a repriced row is never taken back unless its shares show the second INSERT, which makes it reinserted.
-- Where there are no shares to tell, and one transaction has repeated at least five rows, a person is asked.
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
    ), repeated AS (
        SELECT key, at, surplus, cause, max(inserted_at) AS repeated_at, count(*) OVER (PARTITION BY max(xact)) AS together
          FROM entries
         WHERE repeats AND offered IS NULL AND cause IN ('differs', 'reinserted', 'repriced')
           AND (value = surplus OR value = row_value AND surplus % nullif(value, 0) = 0)
         GROUP BY key, at, surplus, cause
        HAVING (min(inserted_at) < m.upgraded_at) IS NOT TRUE -- somebody may have refunded that by hand
    ), doubtful AS ( -- the pass before would have taken back what was repeated until then
        SELECT key, at
          FROM repeated
         WHERE cause = 'repriced' AND together >= 5 AND (at < m.remapped_at OR NOT weir.varies(m.mapping))
           AND (repeated_at < c.compared_at) IS NOT TRUE
    ), noted AS (
        UPDATE weir.row_differences d
           SET payers = p.payers,
               cause = CASE WHEN doubtful.key IS NULL THEN d.cause ELSE 'maybe_repeated' END
          FROM paid p
          LEFT JOIN doubtful USING (key, at)
         WHERE (d.pass, d.key, d.at) = (c.pass, p.key, p.at)
    )
    INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
    SELECT m.source, m.meter, key, at, payers -> 0 ->> 'tenant_key', payers -> 0 -> 'dimensions', surplus, moment
      FROM repeated
      JOIN paid USING (key, at)
     WHERE jsonb_array_length(payers) = 1 AND cause <> 'repriced';

    PERFORM weir.record_changes(m.source, NULL, array_agg(r), moment, 'approved')
       FROM weir.repeated_usage t, weir.difference_readings(m, t.key, t.at, t.tenant_key, t.dimensions, -t.value) r
      WHERE (t.source, t.meter, t.taken_at) = (m.source, m.meter, moment)
      GROUP BY t.tenant_key, date_trunc('hour', t.at);
    DELETE FROM weir.row_differences d
     USING weir.repeated_usage t
     WHERE (t.source, t.meter, t.taken_at) = (m.source, m.meter, moment) AND (d.pass, d.key, d.at) = (c.pass, t.key, t.at);
END
$function$;

-- Lists tables with rows that have the name and columns of a followed table, but that nothing bills. The faults are:
--
--   new_schema  the followed table isn't in public either, so each tenant seems to have a schema
--   namesake    it is in public
--
-- A table is left out if its schema is named like an archive, if it feeds weir in another way, or if its comment or its
-- schema's says "weir: not billed".
--
-- Relays ask regularly, so it is in PL/pgSQL, which keeps the plan.
CREATE OR REPLACE FUNCTION weir.unfollowed_namesakes()
 RETURNS TABLE(source text, fault text, detail text)
 LANGUAGE plpgsql
 ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH followed AS MATERIALIZED (
        SELECT m.source, m.columns, name[1] AS schema, name[2]::name AS name,
               (SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
                 WHERE relname = name[2]::name AND nspname = name[1]::name) AS oid
          FROM weir.followed_meters m, parse_ident(mapping ->> 'table') name
    ), patterns AS ( -- one for each name
        SELECT DISTINCT ON (name) source, name, oid, ARRAY(SELECT jsonb_object_keys(columns))::name[] AS billed_columns,
               CASE schema WHEN 'public' THEN 'namesake' ELSE 'new_schema' END AS fault
          FROM followed
         WHERE oid IS NOT NULL
         ORDER BY name, schema = 'public', source
    ), unfollowed AS MATERIALIZED (
        SELECT p.source, p.fault, p.oid AS pattern, billed_columns, c.oid, c.relnamespace
          FROM patterns p
          JOIN pg_class c ON c.relname = p.name
         WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND c.oid NOT IN (SELECT oid FROM followed WHERE oid IS NOT NULL)
    ), alike AS MATERIALIZED (
        SELECT u.*
          FROM unfollowed u, LATERAL (
               SELECT count(*) AS columns, count(*) FILTER (WHERE tables = 2) AS shared,
                      count(*) FILTER (WHERE tables = 2 AND attname = ANY (billed_columns)) AS billed
                 FROM (SELECT attname, count(*) AS tables
                         FROM pg_attribute
                        WHERE attrelid IN (u.oid, u.pattern) AND attnum > 0 AND NOT attisdropped
                        GROUP BY attname) names) n
         WHERE n.billed = cardinality(billed_columns) AND n.shared >= 0.8 * n.columns -- a migration may have reached only one
           AND (SELECT nspname FROM pg_namespace WHERE oid = u.relnamespace)
               !~* '(^|_)(archived?|archives|audit|backups?|bak|history|old|restored?|snapshots?|staging|temp|tmp|trash)([_0-9]|$)'
           AND concat(obj_description(u.oid, 'pg_class'), obj_description(u.relnamespace, 'pg_namespace')) !~* 'weir: not billed'
           AND NOT EXISTS (SELECT FROM pg_inherits WHERE inhrelid = u.oid) -- it is a part of another table
           AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = u.oid AND attname = 'weir_xact')
           AND NOT EXISTS (SELECT FROM pg_trigger t
                            WHERE tgrelid = u.oid AND tgenabled <> 'D'
                              AND (SELECT prosrc FROM pg_proc WHERE oid = t.tgfoid) ~* '\mweir"?\."?(usage|record_usage|record_events)\M')
    )
    SELECT source::text, fault, weir.some_tables(array_agg(oid)) FROM alike WHERE weir.has_rows(oid) GROUP BY source, fault;
END
$function$;
REVOKE ALL ON ROUTINE weir.unfollowed_namesakes() FROM PUBLIC;

-- Lists why triggers on a table wouldn't see all writes to it. The faults and their details are:
--
--   inherited    these tables inherit from it, and take rows of their own
--   partition    it is a partition of this table, whose statements don't fire its triggers
--   not_a_table  these, the table or its partitions, are views, foreign or distributed
--   replicated   logical replication writes to these
--
-- Relays ask regularly, so it is in PL/pgSQL, which keeps the plan.
CREATE OR REPLACE FUNCTION weir.unseen_writes(target regclass)
 RETURNS TABLE(fault text, detail text)
 LANGUAGE plpgsql
 STABLE ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH tree AS (
        SELECT oid, relkind, relispartition FROM pg_class WHERE oid = ANY (target || ARRAY(SELECT relid FROM pg_partition_tree(target)))
    ), found (fault, relation) AS (
        SELECT 'inherited', inhrelid FROM tree JOIN pg_inherits ON inhparent = oid WHERE oid = target AND relkind = 'r'
         UNION ALL
        SELECT 'partition', inhparent FROM tree JOIN pg_inherits ON inhrelid = oid WHERE oid = target AND relispartition
         UNION ALL
        SELECT 'not_a_table', oid FROM tree WHERE relkind NOT IN ('r', 'p')
         UNION ALL
        SELECT 'not_a_table', tgrelid FROM pg_trigger WHERE tgrelid = target AND tgfoid = to_regproc('citus_truncate_trigger')
         UNION ALL
        SELECT 'replicated', oid FROM tree WHERE EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = tree.oid)
    )
    SELECT fault, weir.some_tables(array_agg(relation)) FROM found GROUP BY fault;
END
$function$;
REVOKE ALL ON ROUTINE weir.unseen_writes(regclass) FROM PUBLIC;

-- Lists what is wrong with the triggers of followed tables, from the catalog alone. The faults and their details are:
--
--   privileges   their role lacks these grants
--   misread      why they can't read what a SELECT reads
--   altered      these citext or virtual columns have changed since the settings were applied
--   owner        their role isn't this one, which owns the schema weir
--   superuser    their role is a superuser, and this owner of the table isn't
--   today_price  this meter looks up a price, and can't tell what one row has cost
--   zero_price   this meter multiplies by coalesce(a lookup, 0), so a missing price looks like a free one
--
-- weir.unseen_writes and weir.unfollowed_namesakes add theirs.
CREATE OR REPLACE FUNCTION weir.trigger_faults()
 RETURNS TABLE(source text, role text, fault text, detail text)
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
SELECT DISTINCT m.source, proowner::regrole::text, f.fault, f.detail COLLATE "C"
  FROM weir.followed_meters m
  JOIN pg_proc p ON p.oid = to_regproc('weir.table_' || m.source)
  JOIN pg_namespace n ON n.oid = pronamespace
 CROSS JOIN weir.named_objects(mapping ->> 'table')
  JOIN pg_class c ON (relnamespace, relname) = (namespace, object_name), LATERAL (
       SELECT 'privileges', string_agg(statement, ' ') COLLATE "C" FROM weir.missing_grants(m.source, proowner) statement
        UNION ALL
       SELECT 'misread', m.misread COLLATE "C"
        UNION ALL
       SELECT 'altered', string_agg(key, ', ')
         FROM jsonb_each(weir.special_columns(mapping)) today FULL JOIN jsonb_each(m.special) applied USING (key)
        WHERE today.value IS DISTINCT FROM applied.value AND (today.value IS NOT NULL OR applied.value <> '"citext"')
        UNION ALL
       SELECT 'owner', nspowner::regrole::text WHERE nspowner <> proowner
        UNION ALL
       SELECT 'superuser', relowner::regrole::text
         FROM pg_roles runs, pg_roles owns
        WHERE (runs.oid, owns.oid) = (nspowner, relowner) AND nspowner = proowner AND runs.rolsuper AND NOT owns.rolsuper
        UNION ALL
       SELECT fault, detail FROM weir.unseen_writes(c.oid)
        UNION ALL
       SELECT 'zero_price', m.meter
         FROM regexp_replace(mapping ->> 'value', '[[:space:]]', '', 'g') squeezed
        WHERE mapping ->> 'kind' IN ('sum', 'span')
          AND squeezed ~* '[*]coalesce[(][(]select.*[)],[0.]+[)]|coalesce[(][(]select.*[)],[0.]+[)][*]'
        UNION ALL
       SELECT 'today_price', m.meter
        WHERE weir.has_lookup(mapping ->> 'value')
          AND (mapping ->> 'kind' IN ('counters', 'period_counters', 'lifetime_counters')
               OR mapping ->> 'kind' = 'sum' AND NOT weir.has_primary_key(m))) f (fault, detail)
 WHERE f.detail IS NOT NULL
 UNION ALL
SELECT source, '', fault, detail FROM weir.unfollowed_namesakes()
 ORDER BY 1, 3, 4
$function$;
-- +goose StatementEnd
