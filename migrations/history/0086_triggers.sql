-- +goose Up

-- The triggers of followed tables must not run while the functions that they call are replaced.
-- +goose StatementBegin
DO $$
DECLARE
    followed regclass;
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    FOR followed IN
        SELECT DISTINCT tgrelid
          FROM weir.followed_meters JOIN pg_trigger ON tgfoid = to_regproc('weir.table_' || source) AND tgparentid = 0
    LOOP
        IF NOT has_table_privilege(followed, 'UPDATE, DELETE, TRUNCATE') THEN
            RAISE EXCEPTION 'this migration renews weir''s triggers on %: run it as a role that owns that table and '
                            'the schema weir', followed;
        END IF;
        EXECUTE format('LOCK %s IN SHARE ROW EXCLUSIVE MODE', followed);
    END LOOP;
END
$$;
-- +goose StatementEnd

DROP FUNCTION weir.difference;
DROP FUNCTION weir.record_changes;
DROP FUNCTION weir.record_rows;
DROP FUNCTION weir.record_span;

-- Only a type: what a row of a followed table says about one meter.
--
--   kind      span for a row with a start and an end; a name that ends in counters; or an event's aggregate
--   began     usage before this time isn't billed. NULL: the row has no such bound
--   value     NULL outside the filter, except for a counter
--   until     a span's end, which is infinity while it runs
--   reason    why the usage is set aside
--   lookup    the columns with which to look up the tenant again. Only a span has them, or a row without a tenant
--   excluded  the row's own columns keep it outside the filter, whatever a lookup says. See weir.varies
--   paused    the counter is outside the filter
--   unpriced  the row is inside the filter, but the lookup in its value finds nothing
--   cause     which of its reason's causes has occurred
--   inserted  the usage is the first value of a period's counter, whose row may have been there before
--
-- period_start and period_end bound the day or period that a counter's row is for.
CREATE OR REPLACE VIEW weir.reading AS
SELECT NULL::text AS meter, NULL::text AS kind, NULL::timestamptz AS began, NULL::text AS tenant_key, NULL::numeric AS value,
  NULL::timestamptz AS at, NULL::timestamptz AS until, NULL::jsonb AS dimensions, NULL::text AS key, NULL::text AS reason,
  NULL::jsonb AS lookup, NULL::boolean AS excluded, NULL::boolean AS paused, NULL::boolean AS unpriced,
  NULL::timestamptz AS period_start, NULL::timestamptz AS period_end, NULL::text AS cause,
  NULL::boolean AS inserted WHERE false;

-- Its value is the transaction of the latest weir.announce_change.
CREATE SEQUENCE weir.announced_change;

ALTER TABLE weir.followed_meters ADD resolved jsonb, ADD special jsonb, ADD misread text;
ALTER TABLE weir.compared_rows ADD written_by xid;
ALTER TABLE weir.compared_rows ADD filled bigint;
ALTER TABLE weir.row_shares ADD inserted boolean;

-- +goose StatementBegin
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
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.amend_offer FROM PUBLIC;

-- +goose StatementBegin
-- Tells triggers that a relay or a person is about to change rows of weir.spans or weir.waiting_usage, which triggers
-- change too. It uses a sequence, whose value every snapshot sees at once. See weir.record_statement.
CREATE OR REPLACE FUNCTION weir.announce_change()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '250ms'
AS $function$
DECLARE
    own bigint := pg_current_xact_id()::text;
BEGIN
    IF pg_sequence_last_value('weir.announced_change') = own THEN
        RETURN;
    END IF;
    PERFORM setval('weir.announced_change', own);
    BEGIN -- A trigger that has just looked gets time to finish. It keeps its lock until its transaction ends.
        PERFORM pg_advisory_xact_lock(hashtextextended('weir.announced_change', 0));
    EXCEPTION WHEN lock_not_available THEN
    END;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.announce_change FROM PUBLIC;

-- +goose StatementBegin
-- Returns the new reading of an event or a counter whose tenant was set to NULL. Anonymising a row refunds nothing: it
-- stays with its tenant, and its value can only rise.
CREATE OR REPLACE FUNCTION weir.anonymised(old weir.reading, new weir.reading)
 RETURNS weir.reading
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
BEGIN
    new.tenant_key := old.tenant_key;
    new.value := greatest(old.value, new.value);
    new.lookup := NULL;
    RETURN new;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.anonymised FROM PUBLIC;

-- +goose StatementBegin
-- Makes a lookup give way to a lock, with the error lock_not_available. The caller then restores lock_timeout.
-- The changes of spans depend on their order, so they also give way to those that have met a lock before.
CREATE OR REPLACE FUNCTION weir.begin_lookup(name text, kind text)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF kind = 'span' AND pg_trigger_depth() > 0 THEN
        IF EXISTS (SELECT FROM weir.waiting_usage WHERE reason = 'locked' AND source = name AND columns IS NOT NULL) THEN
            RAISE lock_not_available;
        END IF;
    END IF;
    RETURN set_config('lock_timeout', '10ms', true);
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Reports whether a reading has no usage, or only usage from before billing began. A level or a peak of 0 is usage. So is
-- a row of the year 1970, whose time is wrong rather than early. It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.bills_nothing(r weir.reading)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT (r.value IS NULL
        OR r.value = 0 AND r.kind NOT IN ('max', 'unique', 'last', 'time_weighted')
        OR r.at >= '2000-01-01Z' AND coalesce(r.until, r.at) < r.began) IS TRUE
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.bills_nothing FROM PUBLIC;

-- +goose StatementBegin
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
            EXECUTE format('SELECT weir.end_spans($1, $2, ARRAY(SELECT key FROM %s t))', rows) USING m.source, m.meter;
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
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Decides what the change of a summed event bills. A plain rise, as from 100 to 130, returns its 30 in to_bill. Any other
-- change returns to_measure, which a relay gives to weir.measure_change: a refund must go by what the row has cost, and
-- a trigger can't read that without conflicts. If both are NULL, the change bills nothing.
--
-- predates says that the row is older than its meter's settings, and drifting that the meter is in weir.drifting_meters.
CREATE OR REPLACE FUNCTION weir.change_of_sum(old weir.reading, new weir.reading, earlier_old weir.reading, earlier_new weir.reading, predates boolean, drifting boolean, moment timestamp with time zone, handling text, late_before timestamp with time zone, OUT to_bill weir.reading[], OUT to_measure weir.waiting_usage)
 RETURNS record
 LANGUAGE plpgsql
AS $function$
DECLARE
    earlier_changed boolean := earlier_old.value IS DISTINCT FROM earlier_new.value;
    backfill        boolean := false; -- a new column gets the value that the earlier settings have billed
    difference      weir.reading[];
    leaves_at_zero  boolean;          -- the row leaves the filter. It reads 0 today, but may have cost more
    orphan          boolean;          -- its parent is gone, so only its shares know the tenant
    needs_shares    boolean;          -- the readings alone don't say who was billed how much
    moves           boolean;
    falls           boolean;
    unusual         boolean;
BEGIN
    IF predates AND earlier_old.meter IS NOT NULL THEN
        backfill := coalesce(old.value, 0) = 0 AND earlier_old.value IS NOT DISTINCT FROM new.value;
        IF backfill AND old.at < moment - interval '90 days' THEN
            RETURN;
        END IF;
    END IF;

    -- Only the earlier settings may see all of a change. Say they read n, and the present ones read total, which isn't
    -- filled yet. If n falls from 8 to 5, that counts, as far as total doesn't contradict it.
    IF predates AND earlier_changed THEN
        IF old = new OR coalesce(old.value, 0) = new.value
           OR earlier_old.value IS NULL AND old.value <> 0 AND new.value <= earlier_new.value THEN -- it enters their filter
            IF new.value = 0 THEN
                new.value := earlier_new.value;
            END IF;
            old.value := coalesce(earlier_old.value, 0);
            new.value := weir.clamp(coalesce(new.value, 0), old.value, coalesce(earlier_new.value, 0));
        END IF;
    ELSIF old = new THEN
        RETURN;
    END IF;

    IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
        new := weir.anonymised(old, new);
        IF old = new AND NOT earlier_changed THEN
            RETURN;
        END IF;
    END IF;
    IF old.at IS NULL AND earlier_old.at < old.began THEN -- a row from before billing began gets a new column's time
        RETURN;
    END IF;

    difference := weir.event_difference(old, new, moment);
    IF difference IS NULL THEN
        RETURN;
    END IF;
    IF cardinality(difference) = 1 AND difference[1].value = coalesce(new.value, 0) AND old.value <> 0 THEN
        old.value := 0; -- it was invalid, and never billed
    END IF;

    leaves_at_zero := drifting AND old.value = 0 AND new.value IS NULL;
    orphan := old.lookup = new.lookup AND (old.value <> 0 OR leaves_at_zero);
    needs_shares := predates OR orphan;
    moves := cardinality(difference) > 1 OR (old.tenant_key, old.at, old.key) <> (new.tenant_key, new.at, new.key);
    falls := leaves_at_zero OR weir.clamp(old.value, 0, new.value) <> old.value;
    unusual := handling <> 'usual' OR old.at < moment - interval '24 hours';
    IF (needs_shares OR moves OR falls OR unusual) IS NOT TRUE THEN
        to_bill := difference;
        RETURN;
    END IF;
    IF NOT weir.measurable(old, lenient => needs_shares) OR NOT weir.measurable(new, lenient => needs_shares) THEN
        to_bill := difference; -- its invalid part is set aside
        RETURN;
    END IF;

    IF handling NOT IN ('usual', 'approved') THEN
        to_measure.reason := handling;
    ELSIF old.at < late_before AND NOT backfill AND (difference[1].value <> 0 OR difference[2].value <> 0) THEN
        to_measure.reason := 'late';
    ELSIF needs_shares OR new.at < new.began THEN
        to_measure.reason := 'pending';
    ELSE -- the difference is most likely right, so it is billed in advance
        to_measure.reason := 'posted';
    END IF;
    IF new.at < new.began THEN
        new.value := NULL;
    END IF;
    to_measure.meter := new.meter;
    to_measure.usage := jsonb_build_object('key', new.key, 'tenant_key', new.tenant_key,
                                           'value', coalesce(new.value, 0) - coalesce(old.value, 0));
    to_measure.data := to_jsonb(difference);
    to_measure.was := jsonb_build_array(old, new);
    IF predates THEN
        to_measure.was := to_measure.was || jsonb_build_array(coalesce(to_jsonb(earlier_old), '{}'), earlier_new.value);
    END IF;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.change_of_sum FROM PUBLIC;

-- +goose StatementBegin
-- Fails, and says what to grant, unless a role can run the triggers of a followed table.
CREATE OR REPLACE FUNCTION weir.check_trigger_owner(name text, relation regclass, owner regrole)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    grants text := (SELECT string_agg(statement, ' ') FROM weir.missing_grants(name, owner) statement);
    m      weir.followed_meters;
BEGIN
    IF NOT pg_has_role(owner, 'USAGE') THEN
        RAISE EXCEPTION 'the triggers run as %, the owner of the schema weir. Nothing was changed. Apply the settings as '
                        'that role or a member of it, or run: ALTER SCHEMA weir OWNER TO %;', owner, quote_ident(current_user);
    ELSIF grants IS NOT NULL THEN
        RAISE EXCEPTION 'the triggers run as %, the owner of the schema weir, who lacks privileges. Nothing was changed. '
                        'Run this, and try again: %', owner, grants;
    END IF;

    -- Only a trial shows what the application's functions read. Unlike SET ROLE, they can't undo SECURITY DEFINER.
    FOR m IN SELECT * FROM weir.followed_meters WHERE source = name AND weir.has_lookup(concat(mapping - 'table')) LOOP
        BEGIN
            EXECUTE format('CREATE FUNCTION weir.try_mapping(%s[]) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
                            SET search_path = pg_catalog, pg_temp SET row_security = off AS %L', relation,
                           format('BEGIN EXECUTE %L USING $1; END', weir.readings_sql(ARRAY[m], 'unnest($1)')));
            EXECUTE format('ALTER FUNCTION weir.try_mapping OWNER TO %s', owner);
            EXECUTE format('SELECT weir.try_mapping(array_append(ARRAY(SELECT weir_row FROM %s weir_row LIMIT 3), NULL))', relation);
            DROP FUNCTION weir.try_mapping;
        EXCEPTION
            WHEN insufficient_privilege THEN
                RAISE EXCEPTION 'the triggers run as %, the owner of the schema weir, who gets: %. Nothing was changed. '
                                'GRANT that privilege to %, and try again', owner, SQLERRM, owner;
            WHEN OTHERS OR assert_failure THEN -- the trigger sets such a row aside
        END;
    END LOOP;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.check_trigger_owner FROM PUBLIC;

-- +goose StatementBegin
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
    gone      bigint[];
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
-- +goose StatementEnd

-- +goose StatementBegin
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
    -- A line ends after each piece of the settings, which may end in a comment.
    RETURN format($query$
        SELECT array_agg(ROW($1, at, until, %1$s, inside, excluded, key, tenant_key, dimensions, value, inputs,
                             written_by, filled)::weir.compared_rows)
          FROM (SELECT (%2$s
                       )::timestamptz AS at, (%3$s
                       )::timestamptz AS until, (%4$s
                       ) IS TRUE AS inside, (%5$s) IS FALSE AS excluded, %6$s AS key, (%7$s
                       )::text AS tenant_key, (%8$s
                       )::jsonb AS dimensions, CASE WHEN (%4$s
                       ) THEN (%9$s
                       )::numeric END AS value, %10$s AS inputs, xmin AS written_by, (%15$s)::bigint AS filled
                  FROM %11$s %12$I
                 WHERE %13$s AND (%14$s
                       )::timestamptz >= $2) r$query$,
        seen_at, sql ->> 'at', sql ->> 'until', sql ->> 'where', weir.own_filter(sql ->> 'where'), m.row_key,
        sql ->> 'tenant', sql ->> 'dimensions', sql ->> 'value', coalesce(inputs, quote_literal('')),
        m.mapping ->> 'table', (parse_ident(m.mapping ->> 'table'))[2], condition, recent_by, coalesce(filled, '0'));
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Makes the database agree with usage.tables and usage.customers_query, and returns the settings that it has applied.
-- An absent one changes nothing. Call weir.catch_up next, best in a new transaction: this one blocks the tables' writers.
CREATE OR REPLACE FUNCTION weir.configure(settings jsonb, confirmed boolean)
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET client_min_messages TO 'warning'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    given   text := settings ->> 'customers';
    setting text := 'usage';
    entry   record;
    reduced text[];
    columns text;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'apply these settings at the isolation level READ COMMITTED';
    END IF;
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    PERFORM weir.measure_changes(2000); -- by the settings that they were made under
    FOR entry IN SELECT * FROM weir.to_confirm(settings) LOOP
        IF confirmed IS NOT TRUE THEN
            RAISE EXCEPTION 'pass confirmed => true to do this: %',
                            (SELECT string_agg(change, ' ') FROM weir.to_confirm(settings));
        END IF;
        DELETE FROM weir.followed_meters WHERE (source, meter) = (entry.source, entry.meter);
        IF FOUND THEN
            EXECUTE concat((SELECT 'LOCK ' || min(tgrelid)::regclass || ' IN SHARE ROW EXCLUSIVE MODE'
                              FROM pg_trigger WHERE tgfoid = to_regproc('weir.table_' || entry.source)));
            PERFORM weir.end_spans(entry.source, entry.meter, NULL);
            DELETE FROM weir.waiting_usage WHERE (source, meter, reason) = (entry.source, entry.meter, 'unreadable');
            reduced := reduced || entry.source;
        END IF;
    END LOOP;
    FOR entry IN SELECT oid::regprocedure AS id, key FROM pg_proc, substring(proname FROM '^table_(.*)') key
                  WHERE pronamespace = 'weir'::regnamespace AND NOT settings -> 'tables' ? key LOOP
        EXECUTE format('DROP FUNCTION %s CASCADE', entry.id);
        RETURN NEXT 'the removal of usage.tables.' || entry.key;
    END LOOP;
    FOR entry IN SELECT * FROM jsonb_each(settings -> 'tables') LOOP
        setting := 'usage.tables.' || entry.key;
        IF weir.follow_table(entry.key, entry.value) THEN
            RETURN NEXT setting;
        ELSIF entry.key = ANY (reduced) THEN
            PERFORM weir.create_triggers(entry.key, min(relation)) FROM weir.followed_meters WHERE source = entry.key;
            RETURN NEXT setting;
        END IF;
    END LOOP;

    IF given IS NULL THEN
        RETURN;
    ELSIF given !~ 'weir_customers' THEN
        DROP VIEW IF EXISTS public.weir_customers;
    END IF;
    setting := 'usage.customers_query';
    EXECUTE format(E'SELECT q.* FROM (SELECT) one LEFT JOIN (%s\n) q ON false', given) INTO entry;
    SELECT string_agg(CASE WHEN i < 3 OR to_jsonb(entry) ? name THEN name ELSE 'NULL' END || '::' || type, ', ')
      INTO columns
      FROM unnest('{tenant_key,customer,paying,meters,exporter,name}'::text[],
                  '{text,text,boolean,text[],text,text}'::text[]) WITH ORDINALITY c (name, type, i);
    columns := format(E'SELECT %s FROM (%s\n) q', columns, given);
    EXECUTE columns || ' LIMIT 0';
    BEGIN
        columns := coalesce(weir.resolve_citext(format(
            'SELECT * FROM (%s) q (tenant_key, customer, paying, meters, exporter, name)', columns)), columns);
    EXCEPTION WHEN SQLSTATE 'WR001' THEN
        RAISE EXCEPTION '%', SQLERRM;
    END;
    IF columns IS DISTINCT FROM (SELECT completed FROM weir.customers_query) THEN
        DELETE FROM weir.customers_query;
        INSERT INTO weir.customers_query VALUES (given, columns);
        RETURN NEXT setting;
    END IF;
EXCEPTION WHEN syntax_error_or_access_rule_violation OR data_exception OR invalid_schema_name OR raise_exception THEN
    RAISE EXCEPTION '%: %', setting, SQLERRM || CASE WHEN SQLSTATE IN ('42P01', '42703', '42883', '42704') THEN
        ': run your own migrations first, or correct the setting; tables, functions and types need their schema'
        ELSE '' END;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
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
    IF row_security_active(target) THEN
        RAISE EXCEPTION 'row-level security hides rows from the owner of the schema weir: ALTER ROLE % BYPASSRLS', quote_ident(current_user);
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
-- +goose StatementEnd

-- +goose StatementBegin
-- Ends the attachments by mark of a table that is followed from now on. What they haven't counted becomes raw usage.
-- The caller has locked the table.
CREATE OR REPLACE FUNCTION weir.convert_attachment(name text, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    c       record;
    problem text;
    unread  text;
BEGIN
    FOR c IN SELECT view, source, snapshot, copied FROM weir.cursors k JOIN weir.views ON view = 'source_' || source
              WHERE relation = ANY (tables) FOR UPDATE OF k LOOP
        PERFORM weir.settle_escaped(c.view, array_agg(id ORDER BY id), true)
           FROM weir.escaped_rows
          WHERE view = c.view AND what IN ('changed', 'copied', 'deleted')
            AND id NOT IN (SELECT weir.harmless_notes(c.view))
            AND (certain OR (what = 'deleted') <> pg_visible_in_snapshot(mark, c.snapshot))
          GROUP BY what;
        problem := coalesce(nullif((SELECT s.problem FROM weir.view_state(c.view) s), ''),
                            CASE WHEN c.copied THEN 'its marks come from another server: run weir doctor' END);
        IF problem IS NOT NULL THEN
            RAISE EXCEPTION 'weir.% can''t be converted yet: %', c.view, problem;
        END IF;
        unread := weir.uncounted('xact', c.snapshot);
        EXECUTE format('INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
                        SELECT tenant_key, meter, value, at, coalesce(dimensions, ''{}''), key FROM weir.%I WHERE %s',
                       c.view, unread);
        EXECUTE format('WITH counted AS (
                            SELECT meter, min(at) AS at
                              FROM (SELECT meter, at FROM weir.%I WHERE %s OR xact = ''1''
                                     UNION ALL
                                    SELECT meter, coalesce(first_at, from_at) FROM weir.windows WHERE source = $1) u
                             GROUP BY meter
                        ), continued AS (
                            UPDATE weir.followed_meters m SET began = least(began, at), mapped_from = clock_timestamp()
                              FROM counted c WHERE (m.source, m.meter) = ($2, c.meter) RETURNING m.meter
                        )
                        SELECT min(meter) FROM counted WHERE meter NOT IN (TABLE continued)', c.view, unread)
           INTO problem USING c.source, name;
        IF problem IS NOT NULL THEN
            RAISE EXCEPTION 'weir.% also counts the meter %: add it to the table''s meters', c.view, problem;
        END IF;
        PERFORM weir.unguard(c.view), weir.detach_usage(c.source, true);
        EXECUTE format('DROP VIEW weir.%I', c.view);
    END LOOP;
    -- Rows that weren't final may be inside the new filter.
    EXECUTE format('SELECT weir.record_changes($1, NULL, ARRAY(%s), now(), ''approved'')',
                   weir.readings_sql(ARRAY(SELECT m FROM weir.followed_meters m WHERE source = name),
                                     format('(SELECT * FROM %s WHERE weir_xact = ''1'')', relation))) USING name;
    EXECUTE format('ALTER TABLE %s DROP COLUMN weir_xact', relation);
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Returns the entries that the change of a counter bills. An entry with a cause waits for a person.
--
--                          counters                 restarting_counters
--   100 → 130              30                       30
--   100 → 70               -30                      70 waits: it may be a correction
--   100 → 1                -99 waits: a reset?      1
--   100 leaves the filter  -100 waits: a pause?     nothing
--   100 enters the filter  100 waits                nothing
--
-- Counters that name their period, and lifetime_counters, are like counters, but 100 → 1 is a refund.
CREATE OR REPLACE FUNCTION weir.counter_difference(old weir.reading, new weir.reading)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    may_be_reset boolean := new.kind <> 'lifetime_counters' AND new.period_start IS NULL;
BEGIN
    IF old.paused AND new.paused THEN
        RETURN '{}';
    END IF;

    IF new.kind = 'restarting_counters' THEN
        IF old.value > coalesce(new.value, 0) THEN
            IF new.paused THEN
                RETURN '{}';
            ELSIF new.value > old.value / 2 THEN
                new.cause := 'small_fall';
            END IF;
            old.value := 0;
        END IF;
    ELSE
        IF new.paused THEN
            new.value := 0;
        ELSIF old.paused AND old.value <> 0 THEN
            old.value := 0;
            new.cause := 'entered_filter';
        END IF;
        IF old.value > 0 AND new.paused THEN
            new.cause := 'left_filter';
        ELSIF weir.is_emptied(old, new) AND may_be_reset THEN
            new.cause := 'fell_to_zero';
        END IF;
    END IF;
    new.paused := false;
    RETURN weir.value_difference(old, new, moves => false);
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.counter_difference FROM PUBLIC;

-- +goose StatementBegin
-- Returns the time of a counter's change: when it happened, or the last second of its row's period if that has ended.
CREATE OR REPLACE FUNCTION weir.counter_time(counter weir.reading, moment timestamp with time zone)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE
AS $function$
SELECT CASE WHEN moment >= counter.period_end THEN counter.period_end - interval '1 second' ELSE moment END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.counter_time FROM PUBLIC;

-- +goose StatementBegin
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
                 WHERE pass = pass_id AND cause IN ('differs', 'earlier_settings', 'moved_column')) differing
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
-- +goose StatementEnd

-- +goose StatementBegin
-- Creates or replaces the function that records a followed table's usage. The mapping stands in it as static SQL, so
-- that Postgres keeps its plans but knows of no dependency on a column. weir.create_triggers says when it runs.
CREATE OR REPLACE FUNCTION weir.create_trigger_function(name text, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    meters  weir.followed_meters[] := ARRAY(SELECT m FROM weir.followed_meters m WHERE source = name ORDER BY meter);
    portion int := 400000 / cardinality(meters); -- rows, so that a statement of any size fits into memory
    rows    text := format('(TABLE %%s_rows OFFSET weir_done LIMIT %s)', portion);
    called  text := format('weir.%I()', 'table_' || name);
    depth   text := format('coalesce(nullif(current_setting(%L, true), ''''), ''0'')::int', 'weir.in_' || name);
    -- An UPDATE of other columns makes no lookup, which might wait for a lock. A mapping may also read the whole row.
    same    text := (SELECT format($part$
    BEGIN
        IF TG_OP = 'UPDATE' AND TG_LEVEL = 'ROW' THEN
            IF (SELECT %1$s FROM (SELECT OLD.*) t) = (SELECT %1$s FROM (SELECT NEW.*) t) THEN
                RETURN NULL;
            END IF;
        ELSIF TG_OP = 'UPDATE' THEN
            IF (SELECT %1$s FROM old_rows t) IS NOT DISTINCT FROM (SELECT %1$s FROM new_rows t) THEN
                RETURN NULL;
            END IF;
        END IF;
    EXCEPTION WHEN OTHERS THEN
    END;$part$, format('string_agg(record_send(ROW(%s)), '''')', string_agg(DISTINCT format('t.%I', col), ', ')))
                       FROM unnest(meters), jsonb_object_keys(columns || coalesce(earlier -> 'columns', '{}')) col,
                            concat(mapping - 'table') sql,
                            regexp_replace((parse_ident(mapping ->> 'table'))[2], '\W', '.', 'g') alias
                      WHERE col IN (SELECT attname FROM pg_attribute WHERE attrelid = create_trigger_function.relation)
                     HAVING bool_or(weir.has_lookup(sql)) AND NOT bool_or(sql ~* (alias || '\M(?![\\"]*\.[^*])')));
    -- Each meter's earlier settings read the rows too, for as long as they can.
    earlier text := (SELECT string_agg(format($part$
                BEGIN
                    IF TG_LEVEL = 'ROW' THEN
                        weir_meter_old := ARRAY(%s);
                        weir_meter_new := ARRAY(%s);
                    ELSE
                        weir_meter_old := ARRAY(%s);
                        weir_meter_new := ARRAY(%s);
                    END IF;
                    FOR weir_i IN 1..cardinality(weir_meter_old) LOOP
                        weir_earlier_old[(weir_i - 1) * %5$s + %6$s] := weir_meter_old[weir_i];
                        weir_earlier_new[(weir_i - 1) * %5$s + %6$s] := weir_meter_new[weir_i];
                    END LOOP;
                EXCEPTION WHEN OTHERS OR assert_failure THEN
                END;$part$, weir.readings_sql(ARRAY[e], '(SELECT OLD.*)'), weir.readings_sql(ARRAY[e], '(SELECT NEW.*)'),
                            weir.readings_sql(ARRAY[e], format(rows, 'old')), weir.readings_sql(ARRAY[e], format(rows, 'new')),
                            cardinality(meters), ordinality), '')
                       FROM unnest(meters) WITH ORDINALITY m, jsonb_populate_record(NULL::weir.followed_meters,
                            CASE WHEN weir.has_lookup(m.earlier #>> '{mapping,tenant}')
                                 THEN jsonb_set(m.earlier, '{mapping,tenant}', '"NULL"') #- '{resolved,tenant}' ELSE m.earlier END) e
                      WHERE e.mapping ->> 'kind' ~ 'sum|count|span');
    looks   boolean := (SELECT bool_or(weir.has_lookup(concat(mapping - 'table', (m.earlier -> 'mapping') - 'table'))) FROM unnest(meters) m);
    body    text := format($body$
#variable_conflict use_column
DECLARE
    weir_old         weir.reading[]; -- these five are the arguments of weir.record_changes
    weir_new         weir.reading[];
    weir_earlier_old weir.reading[];
    weir_earlier_new weir.reading[];
    weir_handling    text;
    weir_meter_old   weir.reading[]; -- what one meter's earlier settings read
    weir_meter_new   weir.reading[];
    weir_wait        text %12$s;     -- the application's lock_timeout, if the mapping has a lookup
    weir_done        bigint := 0;    -- rows of earlier portions
    weir_read        int;
    weir_kept        text;           -- if the mapping has failed: the columns to keep,
    weir_was         jsonb[];        -- their old values,
    weir_data        jsonb[];        -- and their new ones
    weir_callers     text;
    weir_ignored     text;           -- an assignment costs less than PERFORM
BEGIN
    IF TG_NARGS > 0 THEN -- the table is partitioned
        IF TG_LEVEL = 'STATEMENT' THEN
            GET DIAGNOSTICS weir_callers = PG_CONTEXT;
            IF %2$s = 0 AND (TG_WHEN = 'AFTER'
                OR concat(current_query(), weir_callers) ~* 'merge[[:space:]]+into|^[[:space:]]*execute') THEN
                RETURN NULL;
            END IF;
            PERFORM set_config('weir.in_' || %1$L, (%2$s + TG_ARGV[0]::int)::text, true);
        ELSIF TG_OP = 'DELETE' THEN
            PERFORM set_config('weir.moved_' || %1$L, to_json(OLD)::text, true);
            RETURN NULL;
        ELSIF current_setting('weir.moved_' || %1$L, true) <> '' THEN
            OLD := json_populate_record(NEW, current_setting('weir.moved_' || %1$L)::json);
            TG_OP := 'UPDATE';
            PERFORM set_config('weir.moved_' || %1$L, '', true);
        END IF;
    END IF;
    IF TG_WHEN = 'BEFORE' THEN
        RETURN NULL;
    ELSIF TG_OP = 'TRUNCATE' THEN
        PERFORM weir.end_spans(%1$L, NULL, NULL);
        RETURN NULL;
    END IF;%8$s
    LOOP
        BEGIN -- THIS BLOCK ONLY READS, so it takes no subtransaction's id.
            IF weir_wait IS NOT NULL THEN
                weir_ignored := weir.begin_lookup(%1$L, %11$L);
            END IF;
            IF TG_LEVEL = 'ROW' THEN
                weir_old := CASE TG_OP WHEN 'UPDATE' THEN ARRAY(%3$s) END;
                weir_new := ARRAY(%4$s);
            ELSIF TG_OP = 'INSERT' THEN
                weir_new := ARRAY(%6$s);
            ELSIF TG_OP = 'UPDATE' THEN
                SELECT ARRAY(%5$s), ARRAY(%6$s) INTO weir_old, weir_new;
            ELSE
                weir_old := ARRAY(%5$s);
            END IF;
            IF TG_OP = 'UPDATE' THEN
                weir_earlier_old := NULL;
                weir_earlier_new := NULL;%10$s
            END IF;
            IF weir_wait IS NOT NULL THEN
                weir_ignored := set_config('lock_timeout', weir_wait, true);
            END IF;
            EXIT WHEN weir_old = weir_new AND weir_earlier_old IS NULL AND cardinality(weir_new) < %7$s;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            -- Of texts and documents, only those are kept that the mapping names, or did before they were renamed.
            -- The type json takes escapes that jsonb refuses.
            SELECT string_agg(DISTINCT format(CASE typname WHEN 'json' THEN
                       $$regexp_replace(%%I::text, '\\u(0000|d[89a-f]..)', '\\u0020', 'gi')::json AS %%1$I$$
                       ELSE '%%I' END, attname), ', ') INTO weir_kept
              FROM weir.followed_meters, pg_attribute
              JOIN pg_type t ON t.oid = atttypid
             WHERE source = %1$L AND attrelid = coalesce(pg_partition_root(TG_RELID), TG_RELID) AND attnum > 0
               AND (typcategory IN ('N', 'D', 'T', 'B', 'E') OR typname = 'uuid' OR columns ? attname
                    OR attrelid = relation AND jsonb_path_query_array(columns, '$.*') @> to_jsonb(attnum));
            weir_kept := concat(weir_kept);
        END;
        -- The script of pg_dump turns check_function_bodies off.
        weir_handling := CASE WHEN %9$s THEN 'moving'
                              WHEN current_setting('session_replication_role') = 'replica'
                                OR current_setting('check_function_bodies') = 'off' THEN 'loaded'
                              ELSE 'usual' END;
        IF weir_kept IS NULL THEN
            weir_read := weir.record_statement(%1$L, weir_old, weir_new, clock_timestamp(), weir_handling,
                                               weir_earlier_old, weir_earlier_new);
        ELSE
            EXECUTE (SELECT 'SELECT ' || string_agg(CASE TG_OP WHEN lacking THEN 'NULL::jsonb[]' ELSE
                            format('ARRAY(SELECT to_jsonb(r.*) FROM (SELECT %%s FROM %%s t OFFSET $3 LIMIT %7$s) r)',
                                   weir_kept, CASE TG_LEVEL WHEN 'ROW' THEN one ELSE many END) END, ', ')
                       FROM (VALUES ('INSERT', '(SELECT ($1).*)', 'old_rows'),
                                    ('DELETE', '(SELECT ($2).*)', 'new_rows')) s (lacking, one, many))
               INTO weir_was, weir_data USING OLD, NEW, weir_done;
            PERFORM weir.record_rows(m, coalesce(pg_partition_root(TG_RELID), TG_RELID), weir_was, weir_data,
                                     clock_timestamp(), weir_handling)
               FROM weir.followed_meters m WHERE source = %1$L;
            weir_read := cardinality(coalesce(weir_data, weir_was));
        END IF;
        EXIT WHEN weir_read < %7$s OR TG_LEVEL = 'ROW';
        weir_done := weir_done + %7$s;
    END LOOP;
    RETURN NULL;
END
$body$, name, depth, weir.readings_sql(meters, '(SELECT OLD.*)'), weir.readings_sql(meters, '(SELECT NEW.*)'),
        weir.readings_sql(meters, format(rows, 'old')), weir.readings_sql(meters, format(rows, 'new')), portion,
        concat(same, weir.shortcut_sql(meters)),
        $$lower(current_setting('weir.moving', true)) IN ('on', 'true', '1')$$,
        earlier, meters[1].mapping ->> 'kind', CASE WHEN looks THEN $$:= current_setting('lock_timeout')$$ END);
BEGIN
    EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
                    SET search_path = pg_catalog, pg_temp SET row_security = off SET jit = off
                    SET plan_cache_mode = force_generic_plan SET standard_conforming_strings = on SET TimeZone = %L
                    AS %L; REVOKE ALL ON FUNCTION %1$s FROM PUBLIC', called, meters[1].mapping ->> 'zone', body);
    UPDATE weir.followed_meters SET digest = md5(body) WHERE source = name;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.create_trigger_function FROM PUBLIC;

-- +goose StatementBegin
-- Creates the triggers of a followed table, and their function. That runs as the owner of the schema weir, whoever
-- applies the settings: an administrator may leave, or have rights that the application's functions must not get.
--
-- Postgres lists the old and the new rows of a statement in the same order. A statement that names a partition fires no
-- statement trigger of the parent, so an inherited row trigger takes over while no statement on the parent runs.
-- It also takes over for a MERGE, whose transition tables mistake a row that moves to another partition. To row
-- triggers, such a move is the DELETE of a row that was about to be updated, and then an INSERT.
CREATE OR REPLACE FUNCTION weir.create_triggers(name text, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    called  text := format('weir.%I()', 'table_' || name);
    depth   text := format('coalesce(nullif(current_setting(%L, true), ''''), ''0'')::int', 'weir.in_' || name);
    spans   boolean := EXISTS (SELECT FROM weir.followed_meters WHERE source = name AND mapping ->> 'kind' = 'span');
    tree    regclass[] := relation || ARRAY(SELECT relid FROM pg_partition_tree(relation));
    place   text := 'concat(OLD.tableoid, OLD.ctid)';
    owner   regrole := (SELECT nspowner FROM pg_namespace WHERE nspname = 'weir');
    step    text;
BEGIN
    PERFORM weir.check_trigger_owner(name, relation, owner);
    IF NOT pg_has_role((SELECT proowner FROM pg_proc WHERE oid = to_regprocedure(called)), 'USAGE') THEN
        EXECUTE format('DROP FUNCTION %s CASCADE', called); -- the schema's owner may drop it, but not replace it
    END IF;
    IF EXISTS (SELECT FROM pg_trigger WHERE tgfoid = to_regprocedure(called) AND tgrelid <> ALL (tree)) THEN
        EXECUTE format('DROP FUNCTION %s CASCADE', called); -- another table has taken the place of that one
    END IF;
    PERFORM weir.create_trigger_function(name, relation);
    EXECUTE format('ALTER FUNCTION %s OWNER TO %s', called, owner);
    FOR step IN
        SELECT format('REVOKE ALL ON FUNCTION %s FROM %s', called, grantee::regrole)
          FROM pg_proc, aclexplode(proacl)
         WHERE oid = called::regprocedure AND grantee <> proowner
         UNION ALL -- whoever adds a partition needs it
        SELECT format('GRANT EXECUTE ON FUNCTION %s TO %s', called, relowner::regrole)
          FROM pg_class WHERE oid = relation AND relkind = 'p'
         UNION ALL
        SELECT format('CREATE OR REPLACE TRIGGER %1$I %2$s ON %3$s %4$s EXECUTE FUNCTION weir.%5$I(%6$s);
                       ALTER TABLE %3$s ENABLE ALWAYS TRIGGER %1$I', 'weir_' || name || job, event, oid::regclass, rest,
                      'table_' || name, CASE relkind WHEN 'p' THEN quote_literal(change) END)
          FROM pg_class, LATERAL (VALUES
               ('_insert', 'AFTER INSERT', 'REFERENCING NEW TABLE new_rows', -1, true),
               ('_update', 'AFTER UPDATE', 'REFERENCING OLD TABLE old_rows NEW TABLE new_rows', -1, true),
               ('_delete', 'AFTER DELETE', 'REFERENCING OLD TABLE old_rows', 0, spans),
               ('_empty', 'AFTER TRUNCATE', '', 0, spans),
               ('_parent', 'BEFORE INSERT OR UPDATE', '', 1, relkind = 'p'),
               ('_row', 'AFTER INSERT OR UPDATE', format('FOR EACH ROW WHEN (%s = 0)', depth), 0, relkind = 'p'),
               ('_place', 'BEFORE UPDATE', format('FOR EACH ROW WHEN (set_config(''weir.place'', %s, true) IS NULL)',
                                                  place), 0, relkind = 'p'),
               ('_move', 'AFTER DELETE',
                format('FOR EACH ROW WHEN (%s = 0 AND current_setting(''weir.place'', true) = %s)', depth, place),
                0, relkind = 'p')) t (job, event, rest, change, wanted)
         WHERE wanted AND oid = relation
    LOOP
        EXECUTE step;
    END LOOP;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Returns the meters of a table by which an unchanged row may read otherwise than it was billed: the settings have
-- changed, or they look up a price or a plan. weir.catch_up sees to the spans that it has yet to read.
CREATE OR REPLACE FUNCTION weir.drifting_meters(source text)
 RETURNS text[]
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN ARRAY(
        SELECT meter
          FROM weir.followed_meters m
         WHERE m.source = drifting_meters.source
           AND (remapped_at IS NOT NULL OR weir.varies(mapping) AND (unread IS NULL OR mapping ->> 'kind' <> 'span')));
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.drifting_meters FROM PUBLIC;

-- +goose StatementBegin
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
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.record_span FROM PUBLIC;

-- +goose StatementBegin
-- Returns the reading that weir.waiting_usage or weir.spans keeps as JSON. Release 0.5.0 stored the lookup as the reason.
CREATE OR REPLACE FUNCTION weir.stored_reading(stored jsonb)
 RETURNS weir.reading
 LANGUAGE plpgsql
 STABLE
AS $function$
DECLARE
    reading weir.reading := jsonb_populate_record(NULL::weir.reading, stored);
BEGIN
    IF starts_with(reading.reason, '{') THEN
        reading.lookup := reading.reason::jsonb;
        reading.reason := NULL;
    END IF;
    RETURN reading;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.stored_reading FROM PUBLIC;

-- +goose StatementBegin
-- Ends the rows of a followed table that have a start and an end, except those that are left. No meter stands for all.
CREATE OR REPLACE FUNCTION weir.end_spans(source text, meter_name text, left_keys text[])
 RETURNS void
 LANGUAGE sql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT weir.record_span(weir.stored_reading(seen), clock_timestamp(), 'deleted')
  FROM weir.spans
 WHERE starts_with(key, source || ':') AND meter = coalesce(meter_name, meter)
   AND NOT EXISTS (SELECT FROM unnest(left_keys) k WHERE k = key)
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Returns the entries that the change of an event bills, if its two readings are believed, or NULL if it bills nothing.
CREATE OR REPLACE FUNCTION weir.event_difference(old weir.reading, new weir.reading, moment timestamp with time zone)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
AS $function$
DECLARE
    summed boolean := new.kind IN ('sum', 'count');
    moves  boolean := false; -- the usage belongs to another tenant, time or series now
BEGIN
    IF weir.withdraw_invalid(old) THEN
        old := NULL;
    ELSIF old.at < old.began THEN -- an event from before billing began stays unbilled
        RETURN NULL;
    END IF;

    IF old.tenant_key IS NOT NULL THEN
        moves := (old.tenant_key, old.at, old.dimensions) IS DISTINCT FROM (new.tenant_key, new.at, new.dimensions)
              OR summed AND old.key <> new.key; -- so that a key's usage adds up to its row's
    END IF;
    IF moves AND old.value IS NOT NULL AND weir.recordable(new) THEN -- what is invoiced stays where it is
        moves := (SELECT ends FROM weir.period(old.tenant_key, old.meter, old.at)) > moment;
    END IF;
    IF summed THEN
        RETURN weir.value_difference(old, new, moves);
    END IF;

    -- A peak, a unique key or a level can't be taken back. The new one is recorded as well.
    IF NOT moves AND (old.value, old.key) IS NOT DISTINCT FROM (new.value, new.key) THEN
        RETURN NULL;
    END IF;
    IF NOT moves AND new.kind IN ('last', 'time_weighted') AND old.value <> new.value THEN
        new.reason := 'level';
        new.at := moment;
    END IF;
    RETURN ARRAY[new];
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.event_difference FROM PUBLIC;

-- +goose StatementBegin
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

    -- A stream that gets its quantity while its plan is paused looks like a row whose price came late. Few rows do that.
    IF weir.has_lookup(m.mapping ->> 'where') AND c.result ->> 'unpriced' IS NULL
       AND (SELECT count(*) FROM weir.row_differences WHERE pass = c.pass AND cause = 'late_price') BETWEEN 1 AND 9 THEN
        DELETE FROM weir.row_differences d
         USING weir.compared_rows r
         WHERE d.pass = c.pass AND cause = 'late_price' AND offered IS NULL AND (r.pass, r.key) = (d.pass, d.key)
           AND NOT EXISTS (SELECT FROM weir.row_notes n
                            WHERE (n.meter, n.key, note) = (m.meter, r.key, 'unpriced') AND n.xmin = r.written_by);
    END IF;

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
            OR sum(s.value) <> sum(s.seen) AND d.cause NOT IN ('late_price', 'repriced', 'reinserted') -- a change wasn't billed
    )
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished' AND key IN (TABLE excused);
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Finds the resets among the falls that weir.queue_counter_change has left to a relay.
--
-- A transaction that sets a counter to 0 and then gives its row a new period has restarted it, which refunds nothing.
-- Falls of many rows wait for a person: 10 to almost 0 or 100 of any size in a transaction, or 100 to almost 0 in a minute.
CREATE OR REPLACE FUNCTION weir.find_counter_resets()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    WITH changes AS (
        SELECT id, source, meter, noted_at, usage -> 'transaction' AS transaction, row_number() OVER same_row = 1 AS first_of_row,
               CASE WHEN usage ->> 'what' = 'emptied' AND lead(usage ->> 'what') OVER same_row = 'restarted' THEN 'restarted'
                    ELSE usage ->> 'what' END AS what
          FROM weir.waiting_usage
         WHERE reason = 'pending' AND usage ->> 'what' IS NOT NULL
        WINDOW same_row AS (PARTITION BY meter, usage -> 'key', usage -> 'transaction' ORDER BY noted_at, id)
    ), restarts AS (
        DELETE FROM weir.waiting_usage WHERE id = ANY (ARRAY(SELECT id FROM changes WHERE what = 'restarted'))
    ), judged AS (
        SELECT id, what <> 'renamed'
                   AND (count(*) FILTER (WHERE what = 'emptied') OVER together >= 10
                        OR count(*) FILTER (WHERE what <> 'renamed' AND first_of_row) OVER together >= 100
                        OR what = 'emptied' AND count(*) FILTER (WHERE what = 'emptied') OVER nearby >= 100) AS many
          FROM changes
         WHERE what <> 'restarted'
        WINDOW together AS (PARTITION BY source, meter, transaction),
               nearby AS (PARTITION BY source, meter ORDER BY noted_at RANGE BETWEEN '30 s' PRECEDING AND '30 s' FOLLOWING)
    )
    UPDATE weir.waiting_usage w
       SET reason = CASE WHEN many THEN 'reset' ELSE reason END,
           usage = usage - 'what' || CASE WHEN many THEN jsonb '{"cause": "many_fell"}' ELSE '{}' END
      FROM judged
     WHERE w.id = judged.id;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.find_counter_resets FROM PUBLIC;

-- +goose StatementBegin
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
    first_time     timestamptz := c.read_from;
    last_time      timestamptz := 'infinity';
    old_columns    bigint; -- the flags of those that the earlier settings' value has read
    new_columns    bigint; -- and of those that only today's reads
BEGIN
    IF (c.compared_at > m.remapped_at + interval '1 hour') IS NOT TRUE THEN -- later passes see too few of the earlier rows
        SELECT bit_or(flag) FILTER (WHERE was_read), bit_or(flag) FILTER (WHERE is_read AND NOT was_read)
          INTO old_columns, new_columns
          FROM weir.quantity_columns(m);
    END IF;
    IF c.resumed OR c.next_page > 0 THEN -- most usage is of rows that the budget has left out
        SELECT greatest(min(at) - interval '14 hours', first_time), max(at) + interval '14 hours' -- a time may have changed its zone
          INTO first_time, last_time
          FROM weir.compared_rows WHERE pass = c.pass;
    END IF;
    WITH sides AS (
        SELECT key, at, 1 AS rows, tenant_key, dimensions::text, excluded, value,
               NULL::numeric AS billed, NULL::timestamptz AS billed_at, NULL::numeric AS waiting, NULL AS offered_as, false AS unpriced,
               filled
          FROM weir.compared_rows
         WHERE pass = c.pass
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, value, inserted_at, NULL, NULL, false, NULL
          FROM weir.usage
         WHERE meter = m.meter AND at BETWEEN first_time AND last_time AND starts_with(key, m.source || ':')
         UNION ALL
        SELECT usage ->> 'key', (usage ->> 'at')::timestamptz, 0, NULL, NULL, NULL, NULL, NULL, NULL, (usage ->> 'value')::numeric,
               CASE WHEN usage ? 'compared' THEN usage ->> 'cause' END, false, NULL
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND was IS NULL AND reason <> 'invalid' AND usage ->> 'at' IS NOT NULL
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true, NULL FROM weir.unpriced_rows(m.meter)
    ), sums AS (
        SELECT key, at, sum(rows) AS rows, min(tenant_key) AS tenant_key, min(dimensions) AS dimensions,
               bool_or(excluded) AS excluded, min(value) AS value, bool_or(unpriced) AS unpriced,
               coalesce(sum(billed), 0) AS billed, min(billed) AS smallest, max(billed) AS largest, min(billed_at) AS billed_at,
               sum(waiting) AS waiting, min(offered_as) AS offered_as, bit_or(filled) AS filled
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
    ), reinserted AS (
        SELECT key, at, surplus
          FROM sums
          JOIN weir.reinserted_rows(m, first_time) USING (key, at)
         WHERE (varies OR at < m.remapped_at) AND NOT excluded AND billed > greatest(value, surplus)
    ), moved AS (
        -- The value was a + b, and is c + b now. If a is empty in all rows to which c adds something, a has moved to c.
        -- Otherwise the settings have a new price, which doesn't hold for earlier rows.
        SELECT key, at, old_columns & ~bit_or(filled) OVER () <> 0 AS column_moved
          FROM sums
         WHERE at < m.remapped_at AND filled & new_columns <> 0 AND value > billed AND (billed > 0 OR NOT filter_varies)
    ), explained AS (
        SELECT *, coalesce(billed - surplus, value, 0) - billed - CASE rows WHEN 0 THEN coalesce(waiting, 0) ELSE 0 END AS lacking,
               CASE WHEN rows = 0 THEN 'vanished'
                    WHEN rows > 1 OR tenant_key IS NULL OR abs(value) >= 1e29 THEN NULL -- a row that changes can be met twice
                    WHEN offered_as IS NOT NULL THEN CASE WHEN value IS NOT NULL AND at >= c.rows_from THEN offered_as END
                    WHEN unpriced AND billed = 0 THEN 'late_price'
                    WHEN at < c.rows_from OR at > c.began_at AND billed_at IS NULL THEN NULL
                    WHEN at < m.remapped_at AND billed = 0 AND NOT varies AND NOT earlier_varies THEN 'earlier_settings'
                    WHEN surplus > 0 THEN 'reinserted'
                    WHEN column_moved THEN 'moved_column'
                    WHEN at < m.remapped_at THEN 'repriced'
                    -- The price came, and then the row rose. Only that rise was billed.
                    WHEN unpriced AND smallest > 0 AND value > billed AND NOT filter_varies THEN 'late_price'
                    WHEN by_clock OR varies AND NOT excluded THEN 'repriced'
                    ELSE 'differs' END AS cause
          FROM sums
          LEFT JOIN reinserted USING (key, at)
          LEFT JOIN moved USING (key, at)
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, offered, cause)
    SELECT c.pass, key, at, tenant_key, dimensions::jsonb, coalesce(billed - surplus, value, 0), lacking,
           CASE WHEN offered_as IS NOT NULL THEN waiting END, cause
      FROM explained
     WHERE cause IS NOT NULL
       -- Less than this is rounding, as after a column of floats got another type.
       AND (abs(lacking) > weir.clamp(abs(billed) * 1e-5, 1e-15, 1e-3) OR offered_as IS NOT NULL)
       -- A repriced row matters only if it may have been billed twice, or would seem to lack its quantity.
       AND (cause <> 'repriced' OR value = largest OR coalesce(value, 0) = 0);
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Describes the newest rows of a pass if they have stopped getting a quantity, as when the application writes it into
-- another column. Otherwise it returns NULL.
--
-- A row is empty if it is inside the filter, its own columns give it NULL or 0, and it was never billed. Failed streams
-- leave some rows so, and most rows are empty for a meter that is rarely used. So only a change counts.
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
    IF NOT EXISTS (SELECT FROM weir.compared_rows WHERE pass = c.pass AND inside AND coalesce(value, 0) = 0) THEN
        RETURN NULL;
    END IF;
    SELECT coalesce(avg(inserted_at - at), '0') INTO delay
      FROM (SELECT * FROM weir.usage WHERE meter = m.meter AND inserted_at - at BETWEEN '0' AND '1 hour' LIMIT 1000) sample;

    WITH rows AS (
        SELECT r.key, r.at, r.value, filled,
               coalesce(r.value, 0) = 0 AND d.key IS NULL AND refunded.key IS NULL AND (NOT looked_up OR inputs ~ '[nz]' AND inputs NOT IN (
                   SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0)) AS empty
          FROM weir.compared_rows r
          LEFT JOIN weir.row_differences d USING (pass, key, at)
          LEFT JOIN (SELECT DISTINCT key, at FROM weir.usage WHERE meter = m.meter AND value < 0) refunded USING (key, at)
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
        RETURN jsonb_build_object('rows', n.run, 'since', n.run_from, 'key', n.run_key);
    END IF;

    -- Some writers still fill the column: half of the last day is empty, after under a fifth before.
    lasts := n.day_quartiles[2] - n.day_quartiles[1] > interval '90 min';
    IF (lasts OR n.other_column) AND n.day_empty >= 20 AND 2 * n.day_empty >= n.day
       AND n.rows - n.day >= 20 AND 5 * (n.empty - n.day_empty) < n.rows - n.day THEN
        RETURN jsonb_build_object('rows', n.day_empty, 'since', n.day_from, 'key', n.day_key);
    END IF;
    RETURN NULL;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Bills the rows whose lookup finds a tenant by now, as when a deferred foreign key let the parent come later. It marks
-- the others as asked, and looks those up only if told to ask again.
CREATE OR REPLACE FUNCTION weir.find_tenants(again boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
AS $function$
DECLARE
    batch record;
BEGIN
    FOR batch IN
        SELECT source, meter, handling, array_agg(id) AS ids,
               weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass, array_agg(data)) AS rows
          FROM weir.followed_meters m
          JOIN (SELECT *, coalesce(usage ->> 'reason', 'approved') AS handling, row_number() OVER () / 10000 AS portion
                  FROM weir.waiting_usage
                 WHERE reason = 'invalid' AND data IS NOT NULL AND (again OR NOT usage ? 'asked')) w USING (source, meter)
         WHERE weir.is_followed(m)
         GROUP BY source, meter, m.*, m.mapping, handling, portion
    LOOP
        PERFORM weir.announce_change();
        WITH found AS (
            DELETE FROM weir.waiting_usage w USING unnest(batch.ids, batch.rows) r (id, j)
             WHERE w.id = r.id AND j ->> 'weir_known' IS NOT NULL
         RETURNING weir.stored_reading(usage || jsonb_build_object('tenant_key', j -> 'weir_known')) AS r, noted_at)
        SELECT count(weir.record_changes(batch.source, NULL, ARRAY[r], noted_at, batch.handling)) FROM found INTO batch.handling;
        UPDATE weir.waiting_usage SET usage = usage || '{"asked": true}' WHERE id = ANY (batch.ids) AND NOT usage ? 'asked'
           AND NOT batch.rows[1] ? 'weir_locked';
    END LOOP;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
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
           AND (at < m.upgraded_at OR m.mapping ? 'since')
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
-- +goose StatementEnd

-- +goose StatementBegin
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
 SET work_mem TO '32MB'
 SET lock_timeout TO '10s'
 SET jit TO 'off'
AS $function$
DECLARE
    c       weir.comparisons;
    m       weir.followed_meters;
    partial boolean;
    summary jsonb;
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
        PERFORM weir.withdraw_repeats(m, c);
    END IF;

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
-- +goose StatementEnd

-- +goose StatementBegin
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
    IF EXISTS (SELECT FROM pg_class
                WHERE oid = target AND (relispartition OR relkind = 'r' AND oid IN (SELECT inhparent FROM pg_inherits))
                   OR oid = ANY (target || ARRAY(SELECT relid FROM pg_partition_tree(target)))
                      AND (relkind NOT IN ('r', 'p') OR oid IN (SELECT srrelid FROM pg_subscription_rel)))
       OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = target AND tgfoid = to_regproc('citus_truncate_trigger')) THEN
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
-- +goose StatementEnd

-- +goose StatementBegin
-- Reports whether a type is citext, or a domain or an array of it.
CREATE OR REPLACE FUNCTION weir.is_citext(type oid)
 RETURNS boolean
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT EXISTS (SELECT FROM pg_type t JOIN pg_type base ON base.oid IN (t.oid, t.typbasetype, t.typelem)
                WHERE t.oid = type AND base.typname = 'citext')
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.is_citext FROM PUBLIC;

-- +goose StatementBegin
-- Reports whether a counter has fallen to almost 0, as it does in a reset.
CREATE OR REPLACE FUNCTION weir.is_emptied(old weir.reading, new weir.reading)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT (old.value > 0 AND coalesce(new.value, 0) BETWEEN 0 AND old.value / 100) IS TRUE
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.is_emptied FROM PUBLIC;

-- +goose StatementBegin
-- Returns the time before which a changed row is late. Its change then waits until a relay can tell it from a backfill.
-- A few changes don't wait in a transaction whose backdated rows weir.record_new_rows has just let pass.
CREATE OR REPLACE FUNCTION weir.late_changes_before(moment timestamp with time zone, changes integer)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE
AS $function$
SELECT CASE WHEN changes <= 20 AND current_setting('weir.backdated', true) = 'true' THEN '-infinity'
            ELSE moment - interval '24 hours' END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.late_changes_before FROM PUBLIC;

-- +goose StatementBegin
-- Returns the entries of a mapping that are SQL expressions.
CREATE OR REPLACE FUNCTION weir.mapping_pieces(mapping jsonb)
 RETURNS TABLE(setting text, sql text)
 LANGUAGE sql
 IMMUTABLE ROWS 8
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT * FROM jsonb_each_text(mapping - '{table,kind,zone,since}'::text[])
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.mapping_pieces FROM PUBLIC;

-- +goose StatementBegin
-- Returns a meter's mapping as weir runs it. See weir.resolve_mapping.
CREATE OR REPLACE FUNCTION weir.mapping_sql(m weir.followed_meters)
 RETURNS jsonb
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT m.mapping || coalesce(m.resolved, '{}')
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.mapping_sql FROM PUBLIC;

-- +goose StatementBegin
-- Reports whether a trigger may fail on a row that a relay has changed since this transaction's snapshot.
CREATE OR REPLACE FUNCTION weir.may_meet_relay()
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
DECLARE
    announced xid8;
BEGIN
    IF current_setting('transaction_isolation') NOT IN ('repeatable read', 'serializable') THEN
        RETURN false;
    END IF;
    IF NOT pg_try_advisory_xact_lock_shared(hashtextextended('weir.announced_change', 0)) THEN
        RETURN true;
    END IF;
    announced := pg_sequence_last_value('weir.announced_change')::text;
    RETURN announced IS NOT NULL AND NOT pg_visible_in_snapshot(announced, pg_current_snapshot());
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.may_meet_relay FROM PUBLIC;

-- +goose StatementBegin
-- Returns the usage that the change of a summed event bills, and notes the row's new shares. A refund or a move takes
-- only what was billed for the row, from those who were billed. If that isn't known, it returns NULL and notes nothing.
-- w.was has the old and the new reading. For a row of earlier settings, their old reading and new value follow.
--
-- What weir.row_shares doesn't account for was billed as the settings of the row's time read it, unless they vary.
CREATE OR REPLACE FUNCTION weir.measure_change(m weir.followed_meters, w weir.waiting_usage)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    o         weir.reading := weir.stored_reading(w.was -> 0);
    n         weir.reading := weir.stored_reading(w.was -> 1);
    remapped  boolean := jsonb_array_length(w.was) > 2;
    base      weir.reading := weir.stored_reading(coalesce(w.was -> 2, w.was -> 0));
    looked_up boolean := weir.has_lookup(m.mapping ->> 'tenant');
    era       weir.followed_meters := jsonb_populate_record(m, CASE WHEN remapped THEN m.earlier ELSE '{}' END);
    varies    boolean := weir.varies(era.mapping);
    expired   boolean := o.at < now() - interval '90 days';
    before    numeric := coalesce(o.value, 0);
    after     numeric := coalesce(n.value, 0);
    noted     record;
    refund    numeric; -- is still to be taken from the shares
    staying   numeric; -- is neither refunded nor new, and so may move
    taken     numeric;
    moved     numeric;
    share     weir.reading;
    arrival   weir.reading;
    shares    weir.reading[];
    bill      weir.reading[] := '{}';
BEGIN
    SELECT array_agg(ctid) AS places, coalesce(sum(value), 0) AS billed, coalesce(sum(seen), 0) AS seen,
           (remapped OR o.at < m.remapped_at) AND (bool_or(whole) OR coalesce(base.at, o.at) >= m.shared_from) AS whole,
           array_agg(weir.new_reading(meter, n.kind, key, tenant_key, at, dimensions, value) ORDER BY noted_at) AS shares
      INTO noted
      FROM weir.row_shares
     WHERE (key, meter) = (o.key, w.meter) AND noted_at <= w.noted_at
       AND (row_at = o.at OR remapped AND base.at IS DISTINCT FROM o.at);
    IF noted.whole AND expired IS NOT TRUE AND (m.row_key !~ 'epoch FROM' OR noted.billed = base.value) THEN
        base.value := 0;
    ELSIF remapped AND (base.at IS NULL OR expired OR noted.whole OR NOT weir.measurable(base, true)
                        OR base.at < (m.earlier ->> 'remapped_at')::timestamptz
                        OR nullif(base.value, 0) / nullif(before, 0) NOT BETWEEN 0.02 AND 50) THEN -- a new unit?
        IF w.reason <> 'approved' THEN
            RETURN CASE WHEN w.reason = 'moving' OR o.value = n.value AND (expired OR o.tenant_key IS NULL) THEN bill END;
        END IF;
        base := o;
        remapped := false;
    ELSIF varies AND NOT expired AND (o.at >= era.mapped_from OR era.mapped_from = era.began) THEN
        base.value := 0;
    ELSIF expired OR varies OR looked_up AND NOT remapped THEN
        base.tenant_key := NULL;
    END IF;
    base.value := weir.clamp(coalesce(base.value, 0) - noted.seen, 0, coalesce(base.value, 0));
    noted.billed := noted.billed + base.value;
    noted.seen := after + CASE WHEN remapped THEN 0 ELSE noted.seen + base.value - before END;
    IF w.reason = 'moving' THEN
        before := 0;
        after := 0;
    ELSIF remapped THEN -- a backfill bills nothing again, and a column that isn't filled yet refunds nothing
        after := CASE WHEN before = n.value OR before = 0 AND n.value = 0 THEN noted.billed
                      WHEN after BETWEEN 0 AND before -- a fall goes as far as either settings say
                      THEN least(after, weir.clamp(coalesce((w.was ->> 3)::numeric, after), noted.billed + after - before, noted.billed))
                      ELSE weir.clamp(noted.billed + after - before, 0, after) END;
        before := noted.billed;
    ELSIF varies AND m.row_key !~ 'epoch FROM' THEN -- a fall refunds its part of the cost, and a rise has today's price
        after := CASE WHEN o.value IS NOT DISTINCT FROM n.value OR before = n.value THEN noted.billed
                      WHEN before * after <= 0 THEN after
                      WHEN after / before > 1 THEN noted.billed + after - before
                      ELSE trunc(noted.billed * after / before, greatest(min_scale(noted.billed), min_scale(after))) END;
        before := noted.billed;
    ELSIF after = 0 AND before <> 0 AND noted.seen = 0 AND m.row_key !~ 'epoch FROM' THEN
        before := noted.billed;
    END IF;
    staying := weir.clamp(before, 0, after);
    refund := before - staying;
    n.value := after - staying;

    FOR share IN
        SELECT w.meter, n.kind, NULL, tenant_key, sum(value), at, NULL, dimensions, o.key, NULL
          FROM unnest(noted.shares || base) WITH ORDINALITY
         GROUP BY tenant_key, at, dimensions HAVING sum(value) <> 0
         ORDER BY tenant_key = o.tenant_key DESC NULLS LAST, dimensions = o.dimensions DESC, max(ordinality) DESC
    LOOP
        share.tenant_key := coalesce(share.tenant_key, CASE w.reason WHEN 'approved' THEN o.tenant_key END);
        n.tenant_key := coalesce(n.tenant_key, share.tenant_key);
        n.at := coalesce(n.at, share.at);
        taken := weir.clamp(refund, 0, share.value);
        moved := 0;
        IF (o.tenant_key, o.at, o.dimensions, o.key) <> (n.tenant_key, n.at, n.dimensions, n.key) THEN
            SELECT CASE WHEN max(ends) > w.noted_at THEN weir.clamp(staying, 0, share.value - taken) ELSE 0 END INTO moved
              FROM weir.period(coalesce(share.tenant_key, o.tenant_key, ''), w.meter, share.at); -- what is invoiced stays
        END IF;
        IF share.tenant_key IS NULL AND taken + moved <> 0 THEN
            RETURN NULL;
        END IF;
        refund := refund - taken;
        staying := staying - moved;
        IF o.tenant_key = n.tenant_key AND share.tenant_key <> n.tenant_key THEN -- only its parent has another tenant
            arrival := n;
            arrival.tenant_key := share.tenant_key;
            arrival.value := moved;
            bill := bill || arrival;
        ELSE
            n.value := n.value + moved;
        END IF;
        shares := shares || share;
        share.value := -taken - moved;
        bill := bill || share;
    END LOOP;
    IF n.value <> 0 AND NOT weir.recordable(n) THEN -- it waits as invalid
        PERFORM weir.record_changes(w.source, NULL, ARRAY[n], w.noted_at, 'approved');
        n.value := 0;
    END IF;
    bill := bill || n;

    DELETE FROM weir.row_shares WHERE ctid = ANY (noted.places) AND key = o.key;
    WITH sums AS (
        SELECT tenant_key, at, dimensions, sum(value) AS value, max(ordinality) AS place,
               CASE WHEN max(ordinality) = cardinality(shares || bill) THEN noted.seen ELSE 0 END AS seen
          FROM unnest(shares || bill) WITH ORDINALITY GROUP BY 1, 2, 3
    )
    INSERT INTO weir.row_shares
    SELECT coalesce(n.at, w.noted_at), at, w.noted_at, (remapped OR n.at < m.remapped_at) IS TRUE, w.meter, n.key,
           tenant_key, dimensions, value, seen
      FROM sums
     WHERE (value <> 0 OR place = cardinality(shares || bill))
       AND (looked_up OR varies OR remapped OR n.at < m.remapped_at OR EXISTS (SELECT FROM sums WHERE value <> seen));
    RETURN bill;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Measures the changes of sums and counters in their order, and reports whether it has stopped at the limit. A change waits
-- with an earlier one of its row. What a trigger has posted in advance is corrected, or taken back while it waits.
CREATE OR REPLACE FUNCTION weir.measure_changes(most integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    m    weir.followed_meters;
    w    weir.waiting_usage;
    bill weir.reading[];
    hold text;
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    -- Once after the settings have changed, the kept usage becomes shares: the earlier columns may be gone.
    FOR m IN SELECT * FROM weir.followed_meters
              WHERE remapped_at IS NOT NULL AND shared_from IS NULL AND mapping ->> 'kind' IN ('sum', 'count') LOOP
        LOCK weir.usage IN ACCESS SHARE MODE;
        SELECT greatest(max(newest) + interval '1 hour',
                        coalesce(m.earlier ->> 'shared_from', m.earlier ->> 'mapped_from', 'infinity')::timestamptz)
          INTO m.shared_from FROM weir.usage_partitions WHERE emptied_at IS NOT NULL;
        WITH replaced AS (
            DELETE FROM weir.row_shares
             WHERE meter = m.meter AND starts_with(key, m.source || ':') AND at >= m.shared_from AND at < m.remapped_at
               AND tenant_key IS NOT NULL
        )
        INSERT INTO weir.row_shares
        SELECT at, at, '-infinity', true, meter, key, tenant_key, dimensions, sum(value), sum(value)
          FROM (SELECT meter, key, tenant_key, at, dimensions, value FROM weir.usage
                 UNION ALL
                SELECT r.meter, key, tenant_key, at, dimensions, -value
                  FROM weir.waiting_usage p, jsonb_populate_recordset(NULL::weir.reading, data) r
                 WHERE p.reason = 'posted' AND value <> 0) u
         WHERE meter = m.meter AND starts_with(key, m.source || ':') AND at >= m.shared_from AND at < m.remapped_at
         GROUP BY at, meter, key, tenant_key, dimensions;
        UPDATE weir.followed_meters SET shared_from = m.shared_from WHERE (source, meter) = (m.source, m.meter);
    END LOOP;

    PERFORM weir.find_counter_resets();
    FOR w IN
        SELECT c.*
          FROM weir.waiting_usage c
         WHERE reason IN ('posted', 'pending', 'approved', 'moving')
           AND usage ->> 'what' IS NULL -- or it has come after weir.find_counter_resets
           AND (source, meter) NOT IN (SELECT source, meter FROM weir.followed_meters WHERE unread IS NOT NULL)
           AND NOT EXISTS (SELECT FROM weir.waiting_usage -- an unread row may be the same one
                            WHERE columns IS NOT NULL AND (source, meter) = (c.source, c.meter) AND noted_at < c.noted_at)
         ORDER BY noted_at, id
    LOOP
        SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (w.source, w.meter);
        SELECT reason INTO hold FROM weir.waiting_usage
         WHERE usage ->> 'key' = w.was -> 0 ->> 'key' COLLATE "C" AND meter = w.meter
           AND (noted_at < w.noted_at) IS TRUE -- only the key's index helps
         ORDER BY noted_at, id LIMIT 1;
        IF hold IS NOT NULL THEN
            bill := NULL;
        ELSIF w.was -> 1 ->> 'kind' LIKE '%counters' THEN
            bill := weir.measure_counter_change(m, w);
        ELSE
            bill := weir.measure_change(m, w);
        END IF;
        IF bill IS NULL THEN
            hold := CASE WHEN hold IS NULL THEN 'untraced' WHEN hold IN ('old', 'loaded', 'untraced') THEN hold ELSE 'pending' END;
            CONTINUE WHEN w.reason IN (hold, 'moving');
            UPDATE weir.waiting_usage SET reason = hold WHERE id = w.id;
        ELSE
            DELETE FROM weir.waiting_usage WHERE id = w.id;
        END IF;
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, w.meter, sum(value * sign), at, dimensions, key
          FROM (SELECT *, 1 AS sign FROM unnest(bill)
                 UNION ALL
                SELECT *, -1 FROM jsonb_populate_recordset(NULL::weir.reading, w.data) WHERE w.reason = 'posted') u
         GROUP BY tenant_key, at, dimensions, key HAVING sum(value * sign) <> 0;
        most := most - 1;
        EXIT WHEN most = 0;
    END LOOP;
    RETURN most = 0;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Returns the refunds for the fall of a counter, and takes them from its shares. It returns NULL, and changes nothing, if
-- weir can't tell where that usage was billed.
--
-- The counter of a period refunds its latest rises first, each at its own time. Say that a day had 100 before a renewal
-- at noon, and 30 after it. A fall of 50 then refunds 30 in the new billing period, and 20 in the old one. What the row
-- had before billing began has no share, and isn't refunded.
--
-- A job may delete a day's row of 100, and insert it again with 120. Both were billed, so that counts as a fall of 100.
-- If the row returns with less than half, it may have counted from 0 again, and a person decides.
CREATE OR REPLACE FUNCTION weir.measure_counter_change(m weir.followed_meters, w weir.waiting_usage)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    old       weir.reading := weir.stored_reading(w.was -> 0);
    change    weir.reading := weir.stored_reading(w.was -> 1);
    to_refund numeric := -change.value;
    unshared  numeric;     -- the part of the fall that no share covers
    billed_by timestamptz; -- that part was billed before then, if at all
    share     record;
    taken     numeric;
    refunds   weir.reading[] := '{}';
BEGIN
    IF old.key <> change.key AND change.kind = 'period_counters' THEN
        UPDATE weir.row_shares SET key = change.key WHERE (key, meter) = (old.key, w.meter) AND noted_at <= w.noted_at;
    END IF;
    IF change.inserted THEN
        SELECT coalesce(sum(value), 0) INTO to_refund
          FROM weir.row_shares
         WHERE (key, meter) = (change.key, w.meter) AND noted_at < w.noted_at
           AND m.row_key !~ 'weir_tenant'; -- in a table without a key, those may be other rows' shares
        IF change.value < to_refund / 2 AND w.reason = 'pending' THEN
            UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('value', -to_refund, 'cause', 'returned')
             WHERE id = w.id;
            RETURN NULL;
        END IF;
        old.value := to_refund + change.value;
    END IF;
    IF w.reason = 'moving' OR to_refund = 0 THEN
        RETURN refunds;
    ELSIF change.kind = 'lifetime_counters' THEN
        RETURN ARRAY[change];
    END IF;

    IF to_refund > old.value THEN -- the part below 0 is a credit, which a later rise makes up for
        change.value := old.value - to_refund;
        refunds := refunds || change;
        to_refund := old.value;
    END IF;

    -- Earlier settings may have billed the row without shares, and shares are kept for only 90 days.
    SELECT to_refund - coalesce(sum(value), 0) INTO unshared
      FROM weir.row_shares WHERE (key, meter) = (change.key, w.meter) AND noted_at <= w.noted_at AND value > 0;
    IF change.period_end < now() - interval '90 days' THEN
        billed_by := change.at;
    ELSIF coalesce(change.period_start, '-infinity') < m.remapped_at THEN
        billed_by := least(change.at, m.remapped_at);
    END IF;
    IF unshared > 0 AND billed_by IS NOT NULL THEN
        IF w.reason <> 'approved' AND (SELECT begins FROM weir.period(change.tenant_key, w.meter, billed_by)) > change.period_start THEN
            RETURN NULL; -- a renewal divides that time
        END IF;
        refunds := refunds || weir.new_reading(w.meter, change.kind, change.key, change.tenant_key, billed_by, change.dimensions, -unshared);
    END IF;

    FOR share IN
        SELECT ctid AS place, * FROM weir.row_shares
         WHERE (key, meter) = (change.key, w.meter) AND noted_at <= w.noted_at AND value > 0
         ORDER BY noted_at DESC
    LOOP
        taken := least(to_refund, share.value);
        refunds := refunds || weir.new_reading(w.meter, change.kind, change.key, share.tenant_key, share.at, share.dimensions, -taken);
        UPDATE weir.row_shares SET value = value - taken, seen = seen - taken WHERE ctid = share.place;
        to_refund := to_refund - taken;
        EXIT WHEN to_refund = 0;
    END LOOP;
    RETURN refunds;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.measure_counter_change FROM PUBLIC;

-- +goose StatementBegin
-- Reports whether SQL has a name as a whole word.
CREATE OR REPLACE FUNCTION weir.mentions(sql text, name text)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT CASE WHEN strpos(lower(replace(sql COLLATE "default", '""', '"')), lower(name COLLATE "default")) = 0 THEN false -- spares a regular expression
            ELSE sql ~* format('(?<!\w)%s(?!\w)', regexp_replace(name, '\W', '\\\&+', 'g')) END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.mentions FROM PUBLIC;

-- +goose StatementBegin
-- Returns the tables, functions and types that SQL of the settings names. Those always have their schema.
CREATE OR REPLACE FUNCTION weir.named_objects(sql text)
 RETURNS TABLE(namespace oid, object_name name)
 LANGUAGE sql
 STABLE ROWS 2
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT DISTINCT n.oid, parts[2]::name
  FROM regexp_matches(sql, $re$'[^']*'|--[^\n]*|((?:[[:alpha:]_][\w$]*|(?:"[^"]+")+)\s*\.\s*(?:[[:alpha:]_][\w$]*|(?:"[^"]+")+))$re$, 'g') found,
       parse_ident(found[1]) parts
  JOIN pg_namespace n ON nspname = parts[1]::name
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.named_objects FROM PUBLIC;

-- +goose StatementBegin
-- Returns the statements that a role still needs to run the triggers of a followed table: for its lookups, and to write
-- usage. It reads only the catalog, so it doesn't see what a function of the application's reads.
CREATE OR REPLACE FUNCTION weir.missing_grants(entry text, role regrole)
 RETURNS SETOF text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
WITH named AS (
    SELECT DISTINCT o.* FROM weir.followed_meters m, weir.mapping_pieces(weir.mapping_sql(m)), weir.named_objects(sql) o WHERE source = entry
), looked_up AS (
    SELECT c.* FROM named JOIN pg_class c ON (relnamespace, relname) = (namespace, object_name) WHERE relkind IN ('r', 'p', 'v', 'm', 'f')
), called AS (
    SELECT p.* FROM named JOIN pg_proc p ON (pronamespace, proname) = (namespace, object_name)
), schemas (id) AS (
    SELECT relnamespace FROM looked_up
     UNION
    SELECT pronamespace FROM called
     UNION
    SELECT namespace FROM weir.followed_meters, weir.named_objects(mapping ->> 'table') WHERE source = entry
     UNION
    SELECT 'weir'::regnamespace
), written (name, privileges) AS (
    VALUES ('usage', '{INSERT}'::text[]), ('row_shares', '{INSERT}'), ('row_notes', '{INSERT}'),
           ('spans', '{SELECT,INSERT,UPDATE,DELETE}'), ('waiting_usage', '{SELECT,INSERT,UPDATE,DELETE}'),
           ('followed_meters', '{SELECT}'), ('edges', '{SELECT}'), ('announced_change', '{SELECT}')
)
SELECT format('GRANT USAGE ON SCHEMA %s TO %s;', id::regnamespace, role)
  FROM schemas WHERE NOT has_schema_privilege(role, id, 'USAGE')
 UNION ALL
SELECT format('GRANT SELECT ON %s TO %s;', oid::regclass, role)
  FROM looked_up WHERE NOT has_any_column_privilege(role, oid, 'SELECT')
 UNION ALL
SELECT DISTINCT format('ALTER ROLE %s BYPASSRLS;', role)
  FROM looked_up, pg_roles r
 WHERE r.oid = role AND relrowsecurity AND NOT rolsuper AND NOT rolbypassrls
   AND (relforcerowsecurity OR NOT pg_has_role(role, relowner, 'USAGE'))
 UNION ALL
SELECT format('GRANT EXECUTE ON FUNCTION %s TO %s;', string_agg(oid::regprocedure::text, ', '), role)
  FROM called GROUP BY pronamespace, proname HAVING NOT bool_or(has_function_privilege(role, oid, 'EXECUTE'))
 UNION ALL
SELECT format('GRANT %s ON weir.%s TO %s;', string_agg(privilege, ', '), name, role)
  FROM written, unnest(privileges) privilege WHERE NOT has_table_privilege(role, 'weir.' || name, privilege) GROUP BY name
 UNION ALL
SELECT DISTINCT format('GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA weir TO %s;', role)
  FROM pg_proc
 WHERE pronamespace = 'weir'::regnamespace AND proname IN ('record_statement', 'record_rows', 'recordable', 'period')
   AND NOT has_function_privilege(role, oid, 'EXECUTE')
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.missing_grants FROM PUBLIC;

-- +goose StatementBegin
-- Returns a reading with the given fields, so that callers needn't list all others.
CREATE OR REPLACE FUNCTION weir.new_reading(meter text, kind text, key text, tenant_key text DEFAULT NULL::text, at timestamp with time zone DEFAULT NULL::timestamp with time zone, dimensions jsonb DEFAULT NULL::jsonb, value numeric DEFAULT NULL::numeric)
 RETURNS weir.reading
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    reading weir.reading;
BEGIN
    reading.meter := meter;
    reading.kind := kind;
    reading.key := key;
    reading.tenant_key := tenant_key;
    reading.at := at;
    reading.dimensions := dimensions;
    reading.value := value;
    RETURN reading;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.new_reading FROM PUBLIC;

-- +goose StatementBegin
-- Returns an id for a row that a trigger inserts in the application's transaction. A sequence would change lastval(),
-- from which the application may take the id of its own row. A transaction's ids count up from a random number of 62 bits.
CREATE OR REPLACE FUNCTION weir.next_id()
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    id bigint := nullif(current_setting('weir.last_id', true), '');
BEGIN
    IF id IS NULL THEN -- random() would disturb an application that uses setseed()
        id := abs(uuid_hash_extended(gen_random_uuid(), 0) / 2);
    END IF;
    RETURN set_config('weir.last_id', (id + 1)::text, true);
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.next_id FROM PUBLIC;

-- +goose StatementBegin
-- Notes what the comparison can't see in a row later: that a data migration has written it, or that it lacked its price.
CREATE OR REPLACE FUNCTION weir.note_rows(olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    old   weir.reading;
    new   weir.reading;
    i     int := 0;
    note  text;
    notes weir.row_notes[];
BEGIN
    FOREACH new IN ARRAY coalesce(news, '{}') LOOP
        i := i + 1;
        CONTINUE WHEN (handling = 'moving' OR new.unpriced OR (olds[i]).unpriced) IS NOT TRUE;
        CONTINUE WHEN new.kind NOT IN ('sum', 'count', 'span') OR coalesce(new.until, new.at) < moment - interval '91 days';
        old := olds[i];
        IF handling = 'moving' THEN
            CONTINUE WHEN old = new;
            note := 'moving';
        ELSIF new.unpriced THEN
            CONTINUE WHEN old.unpriced AND (old.key, old.at) IS NOT DISTINCT FROM (new.key, new.at);
            note := 'unpriced';
        ELSE
            note := 'priced';
        END IF;
        notes := notes || ROW(new.meter, new.key, new.at, note, moment, NULL)::weir.row_notes;
    END LOOP;
    IF notes IS NOT NULL THEN
        INSERT INTO weir.row_notes SELECT * FROM unnest(notes);
    END IF;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.note_rows FROM PUBLIC;

-- +goose StatementBegin
-- Notes a summed event that a data migration has inserted, or a person has dismissed, so that its refund takes nothing
-- from its tenant. A row with an earlier time may be the copy of one that was billed: weir then doesn't know to whom.
CREATE OR REPLACE FUNCTION weir.note_unbilled_row(source text, event weir.reading, moment timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    may_be_copy boolean := event.at < now() AND event.began IS NOT NULL;
    remapped_at timestamptz;
BEGIN
    IF event.kind IN ('sum', 'count') AND weir.recordable(event) AND event.at > moment - interval '91 days' THEN
        SELECT m.remapped_at INTO remapped_at
          FROM weir.followed_meters m WHERE m.source = note_unbilled_row.source AND m.meter = event.meter;
        INSERT INTO weir.row_shares (row_at, at, noted_at, whole, meter, key, tenant_key, dimensions, value, seen)
        VALUES (event.at, event.at, moment, (event.at < remapped_at) IS TRUE, event.meter, event.key, NULL,
                event.dimensions, CASE WHEN may_be_copy THEN event.value ELSE 0 END, event.value);
    END IF;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.note_unbilled_row FROM PUBLIC;

-- +goose StatementBegin
-- Returns the conditions of a filter that AND joins and that have no lookup. In doubt it leaves one out.
CREATE OR REPLACE FUNCTION weir.own_filter(sql text)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    token text;
    depth int := 0;
    top   text := ''; -- the last part's tokens outside brackets
    part  text := '';
    parts text[];
BEGIN
    sql := array_to_string(weir.sql_tokens(sql), '');
    IF NOT weir.has_lookup(sql) THEN
        RETURN format(E'(%s\n)', sql);
    END IF;
    FOREACH token IN ARRAY weir.sql_tokens(sql) LOOP
        depth := depth + (lower(token) IN ('(', '[', 'case'))::int - (lower(token) IN (')', ']', 'end'))::int;
        IF depth = 0 AND lower(token) IN ('or', 'select', 'table') THEN
            RETURN 'true';
        ELSIF depth = 0 AND lower(token) = 'and' AND top !~* ' between (?!.* and )' THEN
            parts := parts || part;
            part := '';
            top := '';
        ELSE
            part := part || token;
            top := top || CASE depth WHEN 0 THEN ' ' || token || ' ' ELSE '' END;
        END IF;
    END LOOP;
    RETURN CASE WHEN parts IS NOT NULL THEN (SELECT string_agg(weir.own_filter(p), ' AND ') FROM unnest(parts || part) p)
                WHEN top ~ '^\s*\)\s*$' THEN weir.own_filter(substring(part FROM '\((.*)\)')) ELSE 'true' END;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Lets Postgres parse a query under a search path, without running it. It returns the query with all schemas spelt out,
-- and the operators and functions that it uses beyond those of pg_catalog.
CREATE OR REPLACE FUNCTION weir.parse_query(query text, path text, OUT spelt_out text, OUT uses oid[])
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    statement text := format(E'CREATE VIEW weir.parsed_query AS %s\n', query);
BEGIN
    PERFORM set_config('search_path', path, true);
    EXECUTE statement;
    SET LOCAL search_path = pg_catalog, pg_temp;
    spelt_out := rtrim(pg_get_viewdef(to_regclass('weir.parsed_query')), ';');
    uses := ARRAY(SELECT id[1]::oid
                    FROM pg_rewrite, regexp_matches(ev_action::text, ':(?:opno|funcid|aggfnoid) (\d+)', 'g') id
                   WHERE ev_class = to_regclass('weir.parsed_query') AND id[1]::oid >= 16384
                   ORDER BY 1);
    DROP VIEW weir.parsed_query;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.parse_query FROM PUBLIC;

-- +goose StatementBegin
-- Lists the columns of a followed table that may hold a quantity, and says whether the meter's value reads them, today
-- and by the earlier settings. flag is the column's bit in weir.compared_rows.filled.
CREATE OR REPLACE FUNCTION weir.quantity_columns(m weir.followed_meters)
 RETURNS TABLE(name text, flag bigint, is_number boolean, is_read boolean, was_read boolean)
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT attname::text, 1::bigint << (attnum % 63), atttypid <> ALL ('{json,jsonb}'::regtype[]),
       weir.mentions(m.mapping ->> 'value', attname::text COLLATE "default"),
       EXISTS (SELECT FROM jsonb_each(nullif(m.earlier -> 'columns', 'null'))
                WHERE (key = attname OR value = to_jsonb(attnum)) AND weir.mentions(m.earlier #>> '{mapping,value}', key))
  FROM pg_attribute
 WHERE attrelid = to_regclass(m.mapping ->> 'table') AND attnum > 0
   AND attgenerated <> 'v' -- reading a virtual column can fail
   AND atttypid = ANY ('{int2,int4,int8,numeric,float4,float8,json,jsonb}'::regtype[])
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.quantity_columns FROM PUBLIC;

-- +goose StatementBegin
-- Leaves the change of a counter to weir.measure_counter_change. change has the fall as its value, or 0. what is fell,
-- emptied (it fell to almost 0), restarted (its row has moved on to a new period) or renamed (it has a new key).
-- It is NULL for an inserted row, which is billed already.
CREATE OR REPLACE FUNCTION weir.queue_counter_change(source text, old weir.reading, change weir.reading, what text, moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, noted_at)
    VALUES (source, change.meter,
            CASE WHEN handling = 'loaded' AND change.value <> 0 THEN handling ELSE coalesce(change.reason, 'pending') END,
            jsonb_build_object('key', old.key, 'tenant_key', change.tenant_key, 'cause', change.cause,
                               'value', CASE WHEN what IS NOT NULL THEN change.value END,
                               'what', CASE WHEN change.reason IS NULL AND handling = 'usual' THEN what END,
                               'transaction', pg_current_xact_id()),
            jsonb_build_array(old, change), moment);
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.queue_counter_change FROM PUBLIC;

-- +goose StatementBegin
-- Records the rows that a meter has set aside unread, in their order.
CREATE OR REPLACE FUNCTION weir.read_again(m weir.followed_meters, reasons text[])
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    waited record;
BEGIN
    FOR waited IN
        WITH taken AS (DELETE FROM weir.waiting_usage
                        WHERE (source, meter) = (m.source, m.meter) AND columns IS NOT NULL AND reason = ANY (reasons) RETURNING *)
        SELECT array_agg(o) FILTER (WHERE was IS NOT NULL) AS olds,
               array_agg(n) FILTER (WHERE data IS NOT NULL) AS news, noted_at, coalesce(usage ->> 'reason', 'usual') AS handling
          FROM taken, LATERAL ( -- a column that is renamed since also gets its new name
               SELECT was || coalesce(jsonb_object_agg(attname, was -> key), '{}') AS o,
                      data || coalesce(jsonb_object_agg(attname, data -> key), '{}') AS n
                 FROM jsonb_each(columns)
                 JOIN pg_attribute ON attrelid = m.relation AND to_jsonb(attnum) = value
                WHERE columns -> '' = to_jsonb(m.relation)) renamed
         GROUP BY noted_at, usage, was IS NULL, data IS NULL
         ORDER BY noted_at
    LOOP
        PERFORM weir.record_rows(m, (m.mapping ->> 'table')::regclass, waited.olds, waited.news, waited.noted_at,
                                 waited.handling);
        IF EXISTS (SELECT FROM weir.waiting_usage
                    WHERE (reason, source, meter, noted_at) = ('locked', m.source, m.meter, waited.noted_at)) THEN
            RAISE lock_not_available;
        END IF;
    END LOOP;
EXCEPTION WHEN lock_not_available THEN -- all go on waiting, in their order
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Returns the SQL of one meter's weir.reading of a row, for weir.readings_sql.
-- A line ends after each piece of the settings, which may end in a comment.
CREATE OR REPLACE FUNCTION weir.reading_sql(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    sql      jsonb := weir.mapping_sql(m);
    kind     text := m.mapping ->> 'kind';
    value    text := format(E'(%s\n)::numeric', sql ->> 'value');
    filter   text := format(E'(%s\n)', sql ->> 'where');
    lookup   text := 'NULL';
    excluded text := 'false';
    paused   text := 'false';
    unpriced text := 'false';
BEGIN
    IF kind IN ('sum', 'count', 'span') AND weir.has_lookup(m.mapping ->> 'value') THEN
        unpriced := format('CASE WHEN %s THEN %s IS NULL ELSE false END', filter, value);
    END IF;
    IF kind LIKE '%counters' THEN
        paused := filter || ' IS NOT TRUE';
    ELSIF kind IN ('sum', 'count') THEN -- a column that isn't filled yet gives 0, which differs from a refund
        value := format('CASE coalesce((true AND %s)::int, 2) WHEN 1 THEN coalesce(%s, 0) WHEN 2 THEN 0 END', filter, value);
    ELSE
        value := format('CASE WHEN %s THEN %s END', filter, value);
    END IF;

    IF weir.varies(m.mapping) THEN
        excluded := format('(%s) IS FALSE', weir.own_filter(sql ->> 'where'));
    END IF;
    IF weir.has_lookup(m.mapping ->> 'tenant') THEN
        SELECT format('weir.named_texts(jsonb_build_object(%s), NULL, %L, 8)',
                      string_agg(format('%L, %1$I', name), ', '), sql ->> 'tenant')
          INTO lookup
          FROM jsonb_object_keys(m.columns) name
         WHERE sql ->> 'tenant' ~* format('\m%s\M', regexp_replace(name, '\W', '.+', 'g'));
        IF kind <> 'span' THEN
            lookup := format('CASE WHEN weir_tenant IS NULL THEN %s END', lookup);
        END IF;
    END IF;

    RETURN format('ROW(%s)::weir.reading', array_to_string(ARRAY[
        quote_literal(m.meter),
        quote_literal(kind),
        quote_nullable(m.began),
        'weir_tenant',
        value,
        format(E'(%s\n)::timestamptz', sql ->> 'at'),
        sql ->> 'until',
        format(E'(%s\n)::jsonb', sql ->> 'dimensions'),
        format(E'(%s\n)', coalesce(sql ->> 'key', m.row_key)),
        'NULL', -- reason
        lookup,
        excluded,
        paused,
        unpriced,
        format(E'(%s\n)::timestamptz', coalesce(sql ->> 'period_start', 'NULL')),
        format(E'(%s\n)::timestamptz', coalesce(sql ->> 'period_end', 'NULL')),
        'NULL', -- cause
        'NULL'  -- inserted
    ], ', '));
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.reading_sql FROM PUBLIC;

-- +goose StatementBegin
-- Returns a query with one column: the weir.reading of each meter, for each row of a relation in its order.
CREATE OR REPLACE FUNCTION weir.readings_sql(meters weir.followed_meters[], relation text)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT format(E'SELECT unnest(ARRAY[%s]) FROM (SELECT *, (%s\n)::text AS weir_tenant FROM %s %4$I OFFSET 0) %4$I',
              string_agg(weir.reading_sql(m), ', ' ORDER BY meter), min(weir.mapping_sql(m) ->> 'tenant'),
              readings_sql.relation, min((parse_ident(mapping ->> 'table'))[2]))
  FROM unnest(meters) m
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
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
            PERFORM weir.record_changes(name, NULL, array_agg(r), clock_timestamp(), 'approved')
               FROM weir.difference_readings(m, t.key, t.at, t.tenant_key, t.dimensions, t.value) r;
            INSERT INTO weir.row_notes (meter, key, row_at, note) VALUES (t.meter, t.key, t.at, 'decided');
            RETURN NEXT t;
        END LOOP;
    END LOOP;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Is the part of weir.record_changes for updated counters. A change is billed to the tenant that the row then has.
CREATE OR REPLACE FUNCTION weir.record_changed_counters(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    remapped text[] := ARRAY(SELECT meter FROM weir.followed_meters m
                              WHERE m.source = record_changed_counters.source AND remapped_at IS NOT NULL);
    old      weir.reading;
    new      weir.reading;
    earlier  weir.reading;
    entry    weir.reading;
    entries  weir.reading[];
    marker   weir.reading; -- a change of 0
BEGIN
    IF handling = 'moving' THEN
        RETURN;
    END IF;
    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        CONTINUE WHEN old = new;

        IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
            new := weir.anonymised(old, new);
            CONTINUE WHEN old = new;
        ELSIF new.meter = ANY (remapped) AND coalesce(old.value, 0) = 0 THEN
            -- The first value of a new column may be a copy of what the earlier column has billed.
            earlier := earlier_olds[i];
            IF old.value IS NULL AND (earlier.meter IS NULL OR earlier.value <> 0)
               OR earlier.value <> 0 AND new.value >= earlier.value THEN
                new.cause := 'first_value';
            END IF;
        END IF;

        -- A row that moves on to a new period restarts: from 100 in March to 5 in April bills 5. If the two periods
        -- overlap, only a fall proves that. With the same value, its dates were corrected, and a rise may be either.
        IF old.period_start <> new.period_start AND (new.period_start >= old.period_end OR old.value IS DISTINCT FROM new.value) THEN
            IF old.value = 0 THEN
                PERFORM weir.queue_counter_change(source, old, old, 'restarted', moment, handling);
            ELSIF new.period_start < old.period_end AND new.value > old.value THEN
                new.cause := 'period_changed';
            END IF;
            CONTINUE WHEN new.paused;
            old := NULL;
        ELSIF weir.withdraw_invalid(old) THEN
            old := NULL;
        ELSIF new.kind = 'period_counters' AND old.key <> new.key THEN
            marker := new;
            marker.value := 0;
            PERFORM weir.queue_counter_change(source, old, marker, 'renamed', moment, handling);
            old.key := new.key;
        END IF;

        FOREACH entry IN ARRAY weir.counter_difference(old, new) LOOP
            entry.at := weir.counter_time(entry, moment);
            CONTINUE WHEN entry.paused OR weir.bills_nothing(entry);
            IF entry.cause IS NOT NULL THEN
                entry.reason := 'reset';
            END IF;
            IF entry.kind IN ('period_counters', 'lifetime_counters') AND entry.value < 0 AND old.value > 0
               AND weir.recordable(entry) THEN
                PERFORM weir.queue_counter_change(source, old, entry,
                                                  CASE WHEN weir.is_emptied(old, new) THEN 'emptied' ELSE 'fell' END, moment, handling);
            ELSE
                entries := entries || entry;
            END IF;
        END LOOP;
    END LOOP;
    PERFORM weir.record_entries(source, entries, moment, handling, weir.late_changes_before(moment, cardinality(news)));
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.record_changed_counters FROM PUBLIC;

-- +goose StatementBegin
-- Is the part of weir.record_changes for updated events.
CREATE OR REPLACE FUNCTION weir.record_changed_events(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    late_before timestamptz := weir.late_changes_before(moment, cardinality(news));
    drifting    text[] := weir.drifting_meters(source);
    remapped_at jsonb; -- for each meter, when its settings last changed
    redated_at  jsonb; -- a row that gets its first time may have been billed under another, if that time is before this
    predates    boolean;
    old         weir.reading;
    new         weir.reading;
    change      record;
    difference  weir.reading[];
    entry       weir.reading;
    entries     weir.reading[];
    to_measure  weir.waiting_usage[];
BEGIN
    SELECT jsonb_object_agg(m.meter, m.remapped_at),
           jsonb_object_agg(m.meter, CASE WHEN m.mapping -> 'at' <> m.earlier #> '{mapping,at}' THEN 'infinity'
                                          ELSE m.earlier ->> 'remapped_at' END)
      INTO remapped_at, redated_at
      FROM weir.followed_meters m WHERE m.source = record_changed_events.source;

    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        -- A row that excludes itself is refunded, even if a lookup has put it outside the filter before.
        IF new.excluded AND NOT old.excluded AND new.value IS NULL THEN
            old.value := coalesce(old.value, 0);
        END IF;
        old.excluded := new.excluded; -- neither is a change of the usage
        old.unpriced := new.unpriced;
        CONTINUE WHEN old = new AND (earlier_olds[i]).value IS NOT DISTINCT FROM (earlier_news[i]).value;

        -- A data migration bills nothing. It matters only to the later refund of a recent sum that was billed.
        IF handling = 'moving' THEN
            CONTINUE WHEN new.kind NOT IN ('sum', 'count') OR new.at < moment - interval '91 days';
            CONTINUE WHEN old.at < old.began OR NOT weir.measurable(old, lenient => false);
        END IF;
        IF (old.at < old.began) IS TRUE AND weir.is_new_row(source, old, inserted => false) THEN
            old.began := NULL;
            new.began := NULL;
        END IF;

        IF new.kind IN ('sum', 'count') THEN
            IF old.at IS NOT NULL THEN
                predates := (old.at < (remapped_at ->> new.meter)::timestamptz) IS TRUE;
            ELSE
                predates := (coalesce(new.at, moment) < (redated_at ->> new.meter)::timestamptz) IS TRUE;
            END IF;
            change := weir.change_of_sum(old, new, earlier_olds[i], earlier_news[i], predates,
                                         new.meter = ANY (drifting), moment, handling, late_before);
            difference := change.to_bill;
            IF (change.to_measure).reason IS NOT NULL THEN
                to_measure := to_measure || change.to_measure;
            END IF;
        ELSE
            IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
                new := weir.anonymised(old, new);
                CONTINUE WHEN old = new;
            END IF;
            difference := weir.event_difference(old, new, moment);
        END IF;
        FOREACH entry IN ARRAY coalesce(difference, '{}') LOOP
            CONTINUE WHEN weir.bills_nothing(entry);
            entries := entries || entry;
        END LOOP;
    END LOOP;

    IF to_measure IS NOT NULL THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at)
        SELECT record_changed_events.source, meter, reason, usage, was, data, moment FROM unnest(to_measure);
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT r.tenant_key, r.meter, r.value, r.at, r.dimensions, r.key
          FROM unnest(to_measure) c, jsonb_populate_recordset(NULL::weir.reading, c.data) r
         WHERE c.reason = 'posted' AND r.value <> 0;
    END IF;
    PERFORM weir.record_entries(source, entries, moment, handling, late_before);
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.record_changed_events FROM PUBLIC;

-- +goose StatementBegin
-- Is the part of weir.record_changes for updated rows with a start and an end. It brings weir.spans up to the row's old
-- state. weir.record_span then bills the new one.
CREATE OR REPLACE FUNCTION weir.record_changed_spans(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    drifting       text[] := weir.drifting_meters(source);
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
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.record_changed_spans FROM PUBLIC;

-- +goose StatementBegin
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
BEGIN
    IF olds IS NULL THEN
        PERFORM weir.record_new_rows(source, coalesce(news, '{}'), moment, handling);
    ELSIF news IS NULL THEN
        IF kind = 'span' THEN -- deleting an event or a counter refunds nothing
            PERFORM weir.record_deleted_spans(olds, moment);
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
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.record_changes FROM PUBLIC;

-- +goose StatementBegin
-- Is the part of weir.record_changes for deleted rows with a start and an end. Each ends now, also where it waits.
CREATE OR REPLACE FUNCTION weir.record_deleted_spans(olds weir.reading[], moment timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    old weir.reading;
BEGIN
    FOREACH old IN ARRAY olds LOOP
        PERFORM weir.record_span(old, moment, 'deleted');
        IF old.until > moment THEN
            UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('until', moment)
             WHERE usage ->> 'key' = old.key COLLATE "C"
               AND NOT (usage ? 'compared' AND (usage ->> 'until')::timestamptz < moment); -- an earlier run has its end
        END IF;
    END LOOP;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.record_deleted_spans FROM PUBLIC;

-- +goose StatementBegin
-- Is the last step of weir.record_changes: it bills each entry, or sets it aside. An entry is an amount of usage, or the
-- new state of a span.
CREATE OR REPLACE FUNCTION weir.record_entries(source text, entries weir.reading[], moment timestamp with time zone, handling text, late_before timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    entry  weir.reading;
    billed weir.reading[];
BEGIN
    FOREACH entry IN ARRAY coalesce(entries, '{}') LOOP
        IF handling <> 'usual' AND handling IS DISTINCT FROM entry.reason THEN
            entry.cause := NULL;
        END IF;
        IF handling = 'approved' THEN
            entry.reason := NULL;
        ELSIF handling <> 'usual' THEN
            entry.reason := handling;
        ELSIF coalesce(entry.until, entry.at) < late_before AND coalesce(entry.until, entry.at) >= entry.began THEN
            entry.reason := coalesce(entry.reason, 'late');
        END IF;

        IF handling = 'moving' AND entry.kind <> 'span' THEN
            PERFORM weir.note_unbilled_row(source, entry, moment);
        ELSIF entry.value IS NOT NULL AND NOT weir.recordable(entry) THEN
            -- The entry keeps its reason, which applies once weir.find_tenants has found its tenant.
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, data, noted_at)
            VALUES (source, entry.meter, 'invalid', to_jsonb(entry),
                    CASE WHEN entry.tenant_key IS NULL THEN entry.lookup END, moment);
        ELSIF handling = 'moving' THEN
            PERFORM weir.record_span(entry, moment, 'moving');
        ELSIF entry.reason IS NOT NULL THEN
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
            VALUES (source, entry.meter, entry.reason, to_jsonb(entry) - 'reason', moment);
        ELSIF entry.kind = 'span' THEN
            PERFORM weir.record_span(entry, moment, 'written');
        ELSE
            billed := billed || entry;
            IF entry.inserted AND entry.kind = 'period_counters' THEN
                PERFORM weir.queue_counter_change(source, entry, entry, NULL, moment, handling);
            END IF;
        END IF;
    END LOOP;
    IF billed IS NULL THEN
        RETURN;
    END IF;

    INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
    SELECT tenant_key, meter, value, at, dimensions, key FROM unnest(billed);

    -- A row can't tell later what it has cost if its mapping has a lookup, or if it is older than its mapping.
    -- Nor can the counter of a period tell when it has risen.
    WITH sharing AS MATERIALIZED (
        SELECT meter, remapped_at,
               CASE WHEN mapping ->> 'kind' = 'period_counters'
                      OR weir.has_lookup(concat_ws(' ', mapping ->> 'tenant', mapping ->> 'value', mapping ->> 'where'))
                    THEN 'infinity' ELSE remapped_at END AS before
          FROM weir.followed_meters m
         WHERE m.source = record_entries.source AND mapping ->> 'kind' IN ('sum', 'count', 'period_counters')
    )
    INSERT INTO weir.row_shares (row_at, at, noted_at, whole, meter, key, tenant_key, dimensions, value, seen, inserted)
    SELECT greatest(at, period_end), at, moment, (at < remapped_at) IS TRUE,
           meter, key, tenant_key, dimensions, value, value, inserted
      FROM unnest(billed) JOIN sharing USING (meter)
     WHERE EXISTS (SELECT FROM sharing WHERE before IS NOT NULL) AND at < before AND at > now() - interval '91 days';
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.record_entries FROM PUBLIC;

-- +goose StatementBegin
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
            IF new.kind IN ('sum', 'count') THEN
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
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.record_new_rows FROM PUBLIC;

-- +goose StatementBegin
-- Records the changes that weir.record_statement has postponed, in their order and with their own times.
CREATE OR REPLACE FUNCTION weir.record_postponed()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    w    weir.waiting_usage;
    news weir.reading[];
BEGIN
    IF NOT EXISTS (SELECT FROM weir.waiting_usage WHERE reason = 'locked' AND columns IS NULL) THEN
        RETURN;
    END IF;
    PERFORM weir.announce_change();
    FOR w IN
        WITH taken AS (DELETE FROM weir.waiting_usage WHERE reason = 'locked' AND columns IS NULL RETURNING *)
        SELECT * FROM taken ORDER BY noted_at, id
    LOOP
        news := CASE WHEN w.was -> 'deleted' = 'false' THEN ARRAY[weir.stored_reading(w.usage)] END;
        PERFORM weir.record_changes(w.source, ARRAY[weir.stored_reading(w.was -> 'old')], news, w.noted_at, w.was ->> 'handling',
                                    ARRAY[weir.stored_reading(w.was -> 'earlier_old')],
                                    ARRAY[weir.stored_reading(w.was -> 'earlier_new')]);
    END LOOP;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.record_postponed FROM PUBLIC;

-- +goose StatementBegin
-- Is weir.record_statement for rows in JSON, and one meter. It sets aside the rows for which the mapping fails, and finds
-- them by halving.
CREATE OR REPLACE FUNCTION weir.record_rows(m weir.followed_meters, relation regclass, olds jsonb[], news jsonb[], moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known  weir.followed_meters := m; -- also reads the tenant that a row had when it was set aside
    half   int := cardinality(coalesce(news, olds)) / 2;
    query  text;
    before weir.reading[];
    after  weir.reading[];
    single boolean := half = 0; -- the cause may be in the only row
    waited weir.waiting_usage;
    cause  text := 'unreadable';
    error  text;
    theirs text := current_setting('lock_timeout');
BEGIN
    known.resolved['tenant'] := to_jsonb(format(E'coalesce(weir_known, (%s\n)::text)', weir.mapping_sql(m) ->> 'tenant'));
    BEGIN
        PERFORM weir.begin_lookup(m.source, m.mapping ->> 'kind') WHERE weir.has_lookup(concat(m.mapping - 'table'));
        SELECT format('SELECT nullif(ARRAY(%s), ''{}'')', weir.readings_sql(ARRAY[known],
               format('(SELECT r.* FROM unnest($1) j, jsonb_to_record(j) r (weir_known text, %s))',
                      string_agg(format('%I %s %s', attname, format_type(atttypid, atttypmod),
                                        'COLLATE ' || nullif(attcollation, 0)::regcollation), ', '))))
          INTO query
          FROM pg_attribute
         WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname;
        EXECUTE query INTO before USING olds;
        EXECUTE query INTO after USING news;
        PERFORM set_config('lock_timeout', theirs, true);
    EXCEPTION WHEN OTHERS OR assert_failure THEN
        query := NULL;
        error := CASE WHEN SQLSTATE ~ '^42' THEN SQLERRM ELSE 'SQLSTATE ' || SQLSTATE END; -- others may quote the row
        cause := CASE SQLSTATE WHEN '55P03' THEN 'locked' ELSE cause END;
        IF SQLSTATE !~ '^(2|P)' THEN -- the cause isn't in a row
            half := 0;
            single := false;
        END IF;
    END;
    IF query IS NULL AND half = 0 THEN
        olds := weir.rows_to_keep(m, relation, olds);
        news := weir.rows_to_keep(m, relation, news);
    END IF;
    -- A change of a row that waits may correct it. SERIALIZABLE writers leave that to weir.catch_up: they would conflict.
    IF query IS NULL AND single AND olds IS NOT NULL AND news IS NOT NULL
       AND (moment < now() OR current_setting('transaction_isolation') <> 'serializable') THEN
        DELETE FROM weir.waiting_usage
         WHERE id = (SELECT id FROM weir.waiting_usage
                      WHERE (source, meter, reason, data) = (m.source, m.meter, 'unreadable', olds[1])
                      LIMIT 1 FOR UPDATE SKIP LOCKED)
        RETURNING * INTO waited;
    END IF;
    IF waited.id IS NOT NULL THEN
        PERFORM weir.record_rows(m, relation, CASE WHEN waited.was IS NOT NULL THEN ARRAY[waited.was] END, news, moment,
                                 coalesce(waited.usage ->> 'reason', handling));
    ELSIF query IS NOT NULL THEN
        PERFORM weir.record_statement(m.source, before, after, moment, handling, NULL, NULL);
    ELSIF half > 0 THEN
        PERFORM weir.record_rows(m, relation, olds[:half], news[:half], moment, handling),
                weir.record_rows(m, relation, olds[half + 1:], news[half + 1:], moment, handling);
    ELSIF (handling = 'moving' AND cause = 'unreadable' AND pg_trigger_depth() = 0 AND m.mapping ->> 'kind' <> 'span') IS NOT TRUE THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at, columns)
        SELECT m.source, m.meter, cause, jsonb_build_object('reason', nullif(handling, 'usual'), 'error', error), o, n, moment,
               (SELECT jsonb_object_agg(attname, attnum) || jsonb_build_object('', min(attrelid))
                  FROM pg_attribute WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname)
          FROM unnest(olds, news) r (o, n)
         WHERE o IS DISTINCT FROM n;
    END IF;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.record_rows FROM PUBLIC;

-- +goose StatementBegin
-- Records what a trigger has read of the application's statement. weir.record_changes explains the arguments.
--
-- Above READ COMMITTED, Postgres refuses to change a row that somebody has changed since the snapshot, as a relay does
-- when a running row follows its parent. The statement's changes then wait for weir.record_postponed. Catching that
-- error takes a subtransaction's id, so this function does so only while the error can occur.
CREATE OR REPLACE FUNCTION weir.record_statement(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS integer
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    latest weir.reading;
BEGIN
    PERFORM weir.note_rows(olds, news, moment, handling);
    IF olds IS NULL OR NOT weir.may_meet_relay() THEN
        RETURN weir.record_changes(source, olds, news, moment, handling, earlier_olds, earlier_news);
    END IF;

    BEGIN
        RETURN weir.record_changes(source, olds, news, moment, handling, earlier_olds, earlier_news);
    EXCEPTION WHEN serialization_failure THEN
    END;
    FOR i IN 1..cardinality(olds) LOOP
        latest := coalesce(news[i], olds[i]);
        IF news IS NULL THEN
            latest.until := least(latest.until, moment);
        END IF;
        CONTINUE WHEN olds[i] = news[i] AND earlier_olds[i] IS NOT DISTINCT FROM earlier_news[i];
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, noted_at)
        VALUES (source, latest.meter, 'locked', to_jsonb(latest),
                jsonb_build_object('old', olds[i], 'deleted', news IS NULL, 'handling', handling,
                                   'earlier_old', coalesce(to_jsonb(earlier_olds[i]), '{}'),
                                   'earlier_new', coalesce(to_jsonb(earlier_news[i]), '{}')), moment);
    END LOOP;
    RETURN cardinality(olds);
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.record_statement FROM PUBLIC;

-- +goose StatementBegin
-- Returns the events that had been billed already when they were last inserted, and how much of that earlier bill still
-- stands. It needs no price: a row that was inserted for 200, deleted, and inserted for 200 has a surplus of 200.
CREATE OR REPLACE FUNCTION weir.reinserted_rows(m weir.followed_meters, since timestamp with time zone)
 RETURNS TABLE(key text, at timestamp with time zone, surplus numeric)
 LANGUAGE sql
 STABLE
AS $function$
WITH shares AS NOT MATERIALIZED (
    SELECT *, xmin AS written_by FROM weir.row_shares WHERE meter = m.meter AND row_at >= since AND starts_with(key, m.source || ':')
), last_inserts AS (
    SELECT DISTINCT ON (key, row_at) key, row_at, noted_at, written_by
      FROM shares
     WHERE inserted AND value > 0
     ORDER BY key, row_at, noted_at DESC
)
SELECT key, row_at, sum(s.value)
  FROM shares s
  JOIN last_inserts i USING (key, row_at)
 -- If a trigger of the application's updates a new row, weir sees that before the INSERT.
 WHERE s.noted_at < i.noted_at AND (s.inserted OR s.written_by <> i.written_by)
    OR s.value < 0 -- what has been taken back
 GROUP BY key, row_at
HAVING sum(s.value) > 0
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.reinserted_rows FROM PUBLIC;

-- +goose StatementBegin
-- Returns a query that compares citext as the application's SELECT does, or NULL if the given one does so already.
--
-- weir runs SQL with only pg_catalog in its search path, since others may write to other schemas. There, email = 'A'
-- would compare texts. So it becomes email OPERATOR(public.=) 'A'. Where that is impossible, the error has the code WR001.
CREATE OR REPLACE FUNCTION weir.resolve_citext(query text)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    own_path  constant text := 'pg_catalog, pg_temp';
    extension pg_extension;
    by_weir   record;
    by_select record;
    called    regprocedure;
BEGIN
    SELECT * INTO extension FROM pg_extension WHERE extname = 'citext';
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    by_weir := weir.parse_query(query, own_path);
    by_select := weir.parse_query(query, format('pg_catalog, %s, pg_temp', extension.extnamespace::regnamespace));

    SELECT p.oid INTO called
      FROM pg_proc p JOIN pg_language l ON l.oid = prolang
     WHERE p.oid = ANY (by_weir.uses) AND lanname IN ('sql', 'plpgsql') AND prosqlbody IS NULL
       AND concat(proconfig) !~ 'search_path='
       AND NOT EXISTS (SELECT FROM pg_depend WHERE (objid, refobjid, deptype) = (p.oid, extension.oid, 'e'))
       AND (EXISTS (SELECT FROM unnest(proargtypes::oid[]) type WHERE weir.is_citext(type))
            OR weir.special_columns(jsonb_build_object('value', prosrc)) <> '{}');
    IF FOUND THEN
        RAISE EXCEPTION 'the function % would compare citext as text: give it a search_path that has %, with ALTER FUNCTION',
                        called, extension.extnamespace::regnamespace USING ERRCODE = 'WR001';
    END IF;

    IF by_select.uses = by_weir.uses THEN
        RETURN NULL;
    ELSIF NOT by_select.uses <@ (by_weir.uses || ARRAY(SELECT objid FROM pg_depend WHERE (refobjid, deptype) = (extension.oid, 'e'))) THEN
        RAISE EXCEPTION 'a SELECT would take a function or an operator from %, and weir the one of pg_catalog: write it '
                        'with its schema', extension.extnamespace::regnamespace USING ERRCODE = 'WR001';
    ELSIF (weir.parse_query(by_select.spelt_out, own_path)).uses <> by_select.uses THEN
        RAISE EXCEPTION 'weir can''t compare citext in IS DISTINCT FROM, NULLIF, USING or CASE column WHEN: write the '
                        'comparison with = or <>' USING ERRCODE = 'WR001';
    END IF;
    RETURN by_select.spelt_out;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.resolve_citext FROM PUBLIC;

-- +goose StatementBegin
-- Returns the pieces of a mapping that a trigger would read otherwise than a SELECT does, rewritten so that both agree.
-- That concerns citext, and virtual generated columns: a trigger sees NULL there, so total becomes (input + output).
-- Where they can't agree, the error has the code WR001.
CREATE OR REPLACE FUNCTION weir.resolve_mapping(mapping jsonb)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    target   regclass := mapping ->> 'table';
    alias    text := quote_ident((parse_ident(mapping ->> 'table'))[2]);
    -- With a second relation, Postgres prints each column with its table.
    template text := E'SELECT (%s\n) AS weir_piece FROM %s %s, (SELECT) weir_other';
    pattern  text := '^\s*SELECT\s(.*) AS weir_piece\s';
    piece    record;
    virtual  record;
    query    text;
    changed  text; -- the query, if it has to change
    resolved jsonb;
BEGIN
    FOR piece IN SELECT * FROM weir.mapping_pieces(mapping) LOOP
        query := format(template, piece.sql, target, alias);
        changed := weir.resolve_citext(query);

        FOR virtual IN
            SELECT '(?<![\w".])' || regexp_replace(format('%s.%I', alias, attname), '\W', '\\\&', 'g') || '(?![\w"$])' AS reference,
                   format('(%s)::%s', pg_get_expr(adbin, adrelid), format_type(atttypid, atttypmod)) AS expression
              FROM pg_attribute JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
             WHERE attrelid = target AND attgenerated = 'v'
        LOOP
            query := coalesce(changed, (weir.parse_query(query, 'pg_catalog, pg_temp')).spelt_out);
            IF strpos(query, alias || '.*') > 0 THEN
                RAISE EXCEPTION '% reads the whole row, in which a trigger doesn''t see virtual generated columns: name '
                                'the columns', piece.setting USING ERRCODE = 'WR001';
            END IF;
            CONTINUE WHEN query !~ virtual.reference;
            SELECT substring(spelt_out FROM pattern) INTO virtual.expression
              FROM weir.parse_query(format(template, virtual.expression, target, alias), 'pg_catalog, pg_temp');
            changed := array_to_string(regexp_split_to_array(query, virtual.reference), '(' || virtual.expression || ')');
        END LOOP;

        IF changed IS NOT NULL THEN
            resolved[piece.setting] := to_jsonb(substring(changed FROM pattern));
        END IF;
    END LOOP;

    IF mapping ->> 'kind' = 'unique' AND mapping ->> 'key' !~* '\m(lower|upper)\M'
       AND EXISTS (SELECT FROM pg_attribute
                    WHERE attrelid = target AND weir.is_citext(atttypid) AND weir.mentions(mapping ->> 'key', attname)) THEN
        RAISE EXCEPTION 'key is of the type citext, and each spelling would count: write it as lower(column)' USING ERRCODE = 'WR001';
    END IF;
    RETURN resolved;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.resolve_mapping FROM PUBLIC;

-- +goose StatementBegin
-- Does what a trigger couldn't know yet: it repeats lookups, tells late events from a backfill, and forgets old rows.
-- Up to few late events are billed without waiting for more.
CREATE OR REPLACE FUNCTION weir.review_rows(few integer)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    m    weir.followed_meters;
    late record;
    run  record;
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    IF pg_sequence_last_value('weir.announced_change') > pg_snapshot_xmax(pg_current_snapshot())::text::bigint THEN
        PERFORM weir.announce_change(); -- a dump has brought another server's transaction id
    END IF;
    PERFORM weir.record_postponed();
    DELETE FROM weir.row_shares WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.row_shares WHERE row_at < now() - interval '91 days' ORDER BY row_at LIMIT 500000));
    FOR late IN
        SELECT source, max(rows) AS rows, min(first) AS first, max(last) AS last
          FROM (SELECT source, count(*) AS rows, min(noted_at) AS first, max(noted_at) AS last
                  FROM weir.waiting_usage WHERE reason = 'late' GROUP BY source, meter) l
         GROUP BY source
    LOOP
        IF late.rows >= 1000 OR EXISTS (SELECT FROM weir.waiting_usage -- a backfill is held for as long as it runs
                                         WHERE (source, reason) = (late.source, 'old')
                                           AND noted_at > late.first - interval '5 min') THEN
            PERFORM weir.announce_change();
            UPDATE weir.waiting_usage SET reason = 'old' WHERE (source, reason) = (late.source, 'late');
        ELSIF late.rows <= few OR late.last < now() - interval '2 min' OR late.first < now() - interval '1 hour' THEN
            PERFORM weir.settle_waiting(late.source, 'late', late.last, true);
        END IF;
    END LOOP;

    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.has_lookup(concat(mapping - 'table')) AND weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        PERFORM weir.read_again(m, '{locked}');
        CONTINUE WHEN m.mapping ->> 'kind' <> 'span'
                   OR EXISTS (SELECT FROM weir.waiting_usage WHERE source = m.source AND columns IS NOT NULL);
        FOR run IN -- a running row follows its parent
            SELECT r AS adopted, was
              FROM (SELECT array_agg(seen) AS runs, weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass,
                                                                      array_agg(stored.lookup)) AS rows
                      FROM weir.spans s, weir.stored_reading(seen) stored
                     WHERE seen ->> 'until' > to_char(now() - interval '1 day', 'YYYY-MM-DD') COLLATE "C"
                       AND s.meter = m.meter AND starts_with(s.key, m.source || ':') AND stored.lookup IS NOT NULL) a,
                   unnest(runs, rows) u (was, j),
                   weir.stored_reading(was || jsonb_build_object('tenant_key', j -> 'weir_known')) r
             WHERE j ->> 'weir_known' <> was ->> 'tenant_key' AND r.until > clock_timestamp() AND weir.recordable(r)
        LOOP
            PERFORM weir.announce_change();
            PERFORM FROM weir.spans WHERE (meter, key, seen) = (m.meter, run.was ->> 'key', run.was) FOR UPDATE SKIP LOCKED;
            IF FOUND THEN
                PERFORM weir.record_span(run.adopted, clock_timestamp(), 'adopted');
            END IF;
        END LOOP;
    END LOOP;
    PERFORM weir.find_tenants(false);

    DELETE FROM weir.spans WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.spans WHERE seen ->> 'until' < to_char(now() - interval '91 days', 'YYYY-MM-DD') COLLATE "C"
         ORDER BY seen ->> 'until' COLLATE "C" LIMIT 100000 FOR UPDATE SKIP LOCKED));
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Prepares rows in JSON to wait. Each gets its tenant as weir_known, since a lookup may find none later, and its
-- documents lose the texts that the mapping doesn't name. A renamed column counts under the name that the mapping has.
CREATE OR REPLACE FUNCTION weir.rows_to_keep(m weir.followed_meters, relation regclass, rows jsonb[])
 RETURNS jsonb[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
 SET lock_timeout TO '10ms'
AS $function$
DECLARE
    sql     text := (SELECT string_agg(p.sql, ' ') FROM weir.mapping_pieces(weir.mapping_sql(m)) p);
    names   jsonb;
    list    text;
    tenants text[];
BEGIN
    IF rows IS NULL THEN
        RETURN NULL;
    END IF;
    SELECT jsonb_object_agg(attname, key),
           string_agg(format('(j ->> %L)::%s AS %I', attname, format_type(atttypid, atttypmod), key), ', ')
      INTO names, list
      FROM jsonb_each(m.columns), LATERAL (
           SELECT * FROM pg_attribute
            WHERE attrelid = relation AND NOT attisdropped
              AND (attname = key OR attrelid = m.relation AND to_jsonb(attnum) = value)
            ORDER BY attname <> key LIMIT 1) a;
    BEGIN
        EXECUTE format(E'SELECT ARRAY(SELECT (%s\n)::text FROM (SELECT %s FROM unnest($1) j) %I)', weir.mapping_sql(m) ->> 'tenant',
                       list, (parse_ident(m.mapping ->> 'table'))[2]) INTO tenants USING rows;
    EXCEPTION WHEN lock_not_available THEN
        rows[1] := rows[1] || '{"weir_locked": true}';
    WHEN OTHERS OR assert_failure THEN -- the tenants stay unknown
    END;
    RETURN nullif(ARRAY(
        SELECT CASE WHEN j ? 'weir_known' THEN j
                    ELSE j || coalesce((SELECT jsonb_object_agg(key, weir.named_texts(value, names ->> key, sql, 8))
                                          FROM jsonb_each(j) WHERE jsonb_typeof(value) IN ('object', 'array')), '{}')
               END || jsonb_build_object('weir_known', coalesce(j ->> 'weir_known', tenant))
          FROM unnest(rows, tenants) r (j, tenant)), '{}');
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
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
    PERFORM weir.announce_change();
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
            INSERT INTO weir.waiting_usage SELECT w.*;
        ELSIF bill OR w.usage ->> 'kind' IN ('sum', 'count') THEN
            PERFORM weir.record_changes(w.source, NULL, ARRAY[weir.stored_reading(w.usage)],
                                        w.noted_at, CASE WHEN bill THEN 'approved' ELSE 'moving' END);
        END IF;
    END LOOP;
    PERFORM weir.measure_changes(10000);
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Returns the part of a trigger that records the usual statement at half the cost: one valid and recent row of sums,
-- which is new or only raises its quantities. It leaves all else to weir.record_changes, whose rules it must follow.
-- So it reads -1 for a row that is paused or excluded, and -2 for one that lacks its price.
CREATE OR REPLACE FUNCTION weir.shortcut_sql(meters weir.followed_meters[])
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT format($part$
    DECLARE
        weir_r    weir.reading;
        weir_to   numeric[];
        weir_from numeric[];
        weir_same boolean;
    BEGIN
        BEGIN %7$s
            IF TG_OP = 'INSERT' THEN
                SELECT %1$s, %2$s, 0 FROM new_rows %3$I
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value;
            ELSIF (SELECT ROW(%1$s, %2$s) FROM old_rows %3$I %9$s) = (SELECT ROW(%1$s, %2$s) FROM new_rows %3$I) THEN %8$s
                RETURN NULL;
            ELSE
                SELECT n.*, 0, o.v, (o.t, o.a, o.d, o.k) = (n.t, n.a, n.d, n.k) IS TRUE
                  FROM (SELECT %1$s, %2$s FROM old_rows %3$I) o (t, a, d, v, k),
                       (SELECT %1$s, %2$s FROM new_rows %3$I) n (t, a, d, v, k)
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value,
                              weir_from, weir_same;
            END IF; %8$s
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            weir_same := false;
        END;
        IF weir_same IS NOT FALSE AND weir.recordable(weir_r) AND 1e29 > ALL (weir_to || weir_from)
           AND 0 <= ALL (weir_to || weir_from) AND %4$s AND current_setting('session_replication_role') <> 'replica'
           AND current_setting('check_function_bodies') = 'on'
           AND (lower(current_setting('weir.moving', true)) IN ('on', 'true', '1')) IS NOT TRUE THEN
            %10$s INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT weir_r.tenant_key, (%5$L::text[])[i], weir_to[i] - coalesce(weir_from[i], 0), %6$s,
                   weir_r.dimensions, weir_r.key
              FROM generate_subscripts(weir_to, 1) i
             WHERE weir_to[i] <> coalesce(weir_from[i], 0) %11$s;
            RETURN NULL;
        END IF;
    END;$part$,
       format(E'(%s\n)::text COLLATE "C", (%s\n)::timestamptz, (%s\n)::jsonb, ARRAY[%s]', min(tenant), min(at),
              min(dimensions),
              string_agg(format(E'coalesce(CASE WHEN (%s\n) THEN coalesce((%s\n)::numeric, %s) %s END, 0)', "where", value,
                                CASE WHEN weir.has_lookup(mapping ->> 'value') THEN -2 ELSE 0 END,
                                CASE WHEN kind LIKE '%counters' THEN 'ELSE -1'
                                     WHEN weir.varies(mapping) THEN format('WHEN NOT (%s) THEN -1', weir.own_filter("where")) END), ', ')),
       min(row_key), min((parse_ident("table"))[2]),
       (SELECT string_agg(format('weir_to[%s] >= coalesce(weir_from[%1$s], 0)', i), ' AND ') FROM generate_subscripts(meters, 1) i) ||
       CASE WHEN min(kind) LIKE '%counters' THEN
                 CASE WHEN max(remapped_at) IS NOT NULL THEN ' AND 0 < ALL (coalesce(weir_from, ''{}''))' ELSE '' END
            ELSE format(' AND weir_r.at >= greatest(%L, now() - interval ''24 hours'')', max(greatest(began, remapped_at))) END,
       array_agg(meter), CASE WHEN min(kind) LIKE '%counters' THEN 'clock_timestamp()' ELSE 'weir_r.at' END,
       min($$weir_ignored := set_config('lock_timeout', '10ms', true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       min($$weir_ignored := set_config('lock_timeout', weir_wait, true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       'WHERE (' || min(at) || E'\n)::timestamptz >= ' || quote_literal(max(remapped_at)),
       min('WITH billed AS (') FILTER (WHERE shared),
       'RETURNING *) INSERT INTO weir.row_shares
            SELECT at, at, clock_timestamp(), false, meter, key, tenant_key, dimensions, value, value, TG_OP = ''INSERT''
              FROM billed
             WHERE meter IN (' || string_agg(quote_literal(meter), ', ') FILTER (WHERE shared) || ')')
  FROM unnest(meters) m, jsonb_to_record(weir.mapping_sql(m))
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, dimensions text),
       LATERAL (SELECT kind IN ('sum', 'count') AND weir.has_lookup(mapping ->> 'tenant') OR weir.varies(mapping)) s (shared)
HAVING bool_and(kind ~ 'sum|count' AND kind <> 'period_counters')
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Returns the columns of a mapping that need weir.resolve_mapping: those of the type citext, and virtual generated ones
-- with their expressions. If the result changes, the application has altered such a column.
CREATE OR REPLACE FUNCTION weir.special_columns(mapping jsonb)
 RETURNS jsonb
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
AS $function$
SELECT coalesce(jsonb_object_agg(format('%s.%I', attrelid::regclass, attname),
                                 CASE attgenerated WHEN 'v' THEN pg_get_expr(adbin, adrelid) ELSE 'citext' END), '{}')
  FROM (SELECT string_agg(sql, E'\n') AS sql FROM weir.mapping_pieces(mapping)) pieces,
       weir.named_objects(concat(mapping ->> 'table', ' ', sql))
  JOIN pg_class c ON (relnamespace, relname) = (namespace, object_name)
  JOIN pg_attribute ON attrelid = c.oid AND attnum > 0
  LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
 WHERE CASE WHEN attgenerated = 'v' AND relname = (parse_ident(mapping ->> 'table'))[2] OR weir.is_citext(atttypid)
            THEN weir.mentions(sql, attname) END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.special_columns FROM PUBLIC;

-- +goose StatementBegin
-- Splits SQL into quoted texts, quoted names, words and single characters. A comment becomes a space.
CREATE OR REPLACE FUNCTION weir.sql_tokens(sql text)
 RETURNS text[]
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    tokens   text[] := '{}';
    token    text;
    comments int := 0; -- how many are open, since they nest
BEGIN
    WHILE sql <> '' LOOP
        IF comments > 0 OR starts_with(sql, '/*') THEN
            token := substring(sql FROM '^(/\*|\*/|.)');
            comments := comments + (token = '/*')::int - (token = '*/')::int;
            IF comments = 0 THEN
                tokens := tokens || text ' ';
            END IF;
        ELSIF starts_with(sql, '--') THEN
            token := substring(sql FROM '^[^\r\n]*');
        ELSE
            token := substring(sql FROM $re$^([eE]'(?:[^'\\]|\\.|'')*'|'[^']*'|"[^"]*"|[$]\w*[$]|[\w.][\w.$]*|.)$re$);
            IF token ~ '^[$]\w*[$]' THEN -- a text up to the same tag
                token := token || split_part(sql, token, 2) || token;
            END IF;
            tokens := tokens || token;
        END IF;
        sql := substr(sql, length(token) + 1);
    END LOOP;
    RETURN tokens;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.sql_tokens FROM PUBLIC;

-- +goose StatementBegin
-- Notes who has paid for the overbilled rows of a pass, and takes back what one tenant was billed a second time.
--
-- A row that is deleted and inserted again, as by pg_partman, gets an entry that repeats all of its earlier usage:
-- 60, 40, and then 100. A row that doubles has such an entry too, but no surplus. If its price then halves, it seems to
-- have one. So unless their shares show the second INSERT, repriced rows count only if one transaction has repeated at
-- least five.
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
         WHERE repeats AND offered IS NULL AND cause IN ('differs', 'reinserted', 'repriced')
           AND (value = surplus OR value = row_value AND surplus % nullif(value, 0) = 0)
         GROUP BY key, at, surplus, cause
        HAVING (min(inserted_at) < m.upgraded_at) IS NOT TRUE -- somebody may have refunded that by hand
    )
    INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
    SELECT m.source, m.meter, key, at, payers -> 0 ->> 'tenant_key', payers -> 0 -> 'dimensions', surplus, moment
      FROM repeated
      JOIN paid USING (key, at)
     WHERE jsonb_array_length(payers) = 1 AND (cause <> 'repriced' OR together >= 5);

    PERFORM weir.record_changes(m.source, NULL, array_agg(r), moment, 'approved')
       FROM weir.repeated_usage t, weir.difference_readings(m, t.key, t.at, t.tenant_key, t.dimensions, -t.value) r
      WHERE (t.source, t.meter, t.taken_at) = (m.source, m.meter, moment)
      GROUP BY t.tenant_key, date_trunc('hour', t.at);
    DELETE FROM weir.row_differences d
     USING weir.repeated_usage t
     WHERE (t.source, t.meter, t.taken_at) = (m.source, m.meter, moment) AND (d.pass, d.key, d.at) = (c.pass, t.key, t.at);
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Lists what weir.configure would end or replace. A row with a source stands for a meter that it would remove.
CREATE OR REPLACE FUNCTION weir.to_confirm(settings jsonb)
 RETURNS TABLE(change text, source text, meter text)
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_column
BEGIN
    -- An entry's name is part of its rows' keys.
    SELECT format('usage.tables.%s is the entry %s under a new name, which would lose the refunds of its rows: '
                  'call it %2$s again, and give it "table: %s"', key, source, value -> meter ->> 'table') INTO change
      FROM weir.followed_meters JOIN pg_trigger ON tgfoid = to_regproc('weir.table_' || source), jsonb_each(settings -> 'tables')
     WHERE NOT settings -> 'tables' ? source AND key NOT IN (SELECT source FROM weir.followed_meters)
       AND tgrelid = to_regclass(value -> meter ->> 'table');
    IF FOUND THEN
        RAISE EXCEPTION '%', change;
    END IF;
    RETURN QUERY
    SELECT format('Stop billing %s from %s. Later refunds are lost.', meter, mapping ->> 'table'), source, meter
      FROM weir.followed_meters
     WHERE settings ? 'tables'
       AND regexp_replace(settings #>> ARRAY['tables', source, meter, 'kind'], '.*counters', 'counters')
           IS DISTINCT FROM regexp_replace(mapping ->> 'kind', '.*counters', 'counters')
     UNION
    SELECT format('Convert the attachment %s: bill its uncounted and escaped rows, and drop its view and %s.weir_xact.',
                  substr(view, 8), t #>> '{}'), NULL, NULL
      FROM weir.views, jsonb_path_query(settings, '$.tables.*.*.table') t
     WHERE mark = 'weir_xact' AND to_regclass(t #>> '{}') = ANY (tables)
     UNION
    SELECT 'Replace the view public.weir_customers with usage.customers_query. The view says:'
           || regexp_replace(definition, '[[:space:]]+', ' ', 'g'), NULL, NULL
      FROM pg_views
     WHERE (schemaname, viewname) = ('public', 'weir_customers') AND settings ->> 'customers' !~ 'weir_customers'
     ORDER BY 1;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Lists what is wrong with the triggers of followed tables, from the catalog alone. The faults and their details are:
--
--   privileges   their role lacks these grants
--   misread      why they can't read what a SELECT reads
--   altered      these citext or virtual columns have changed since the settings were applied
--   owner        their role isn't this one, which owns the schema weir
--   superuser    their role is a superuser, and this owner of the table isn't
--   today_price  this meter looks up a price, and can't tell what one row has cost
--   zero_price   this meter multiplies by coalesce(a lookup, 0), so a missing price looks like a free one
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
       SELECT 'zero_price', m.meter
         FROM regexp_replace(mapping ->> 'value', '[[:space:]]', '', 'g') squeezed
        WHERE mapping ->> 'kind' IN ('sum', 'span')
          AND squeezed ~* '[*]coalesce[(][(]select.*[)],[0.]+[)]|coalesce[(][(]select.*[)],[0.]+[)][*]'
        UNION ALL
       SELECT 'today_price', m.meter
        WHERE weir.has_lookup(mapping ->> 'value')
          AND (mapping ->> 'kind' IN ('counters', 'period_counters', 'lifetime_counters')
               OR mapping ->> 'kind' = 'sum' AND row_key ~ 'epoch FROM')) f (fault, detail)
 WHERE f.detail IS NOT NULL
 ORDER BY 1, 3, 4
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.trigger_faults FROM PUBLIC;

-- +goose StatementBegin
-- Returns the entries that take a row's bill from one value to another: from 100 to 130, that is 30. If the usage moves,
-- they are -100 where it was, and 130 where it is now. So they are if the new value is one such as NaN, which must wait.
CREATE OR REPLACE FUNCTION weir.value_difference(old weir.reading, new weir.reading, moves boolean)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
BEGIN
    IF moves OR abs(new.value) >= 1e29 THEN
        old.value := -old.value;
        RETURN ARRAY[old, new];
    END IF;
    new.value := coalesce(new.value, 0) - coalesce(old.value, 0);
    RETURN ARRAY[new];
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.value_difference FROM PUBLIC;

-- +goose StatementBegin
-- Reports whether a changed row was invalid before, and so was never billed. It removes what waits for that old state,
-- since the change bills the whole row. A row without a tenant for which nothing waits was billed, and then anonymised.
CREATE OR REPLACE FUNCTION weir.withdraw_invalid(old weir.reading)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF old.value IS NULL OR old.paused OR weir.recordable(old) THEN
        RETURN false;
    END IF;
    DELETE FROM weir.waiting_usage
     WHERE id = (SELECT id FROM weir.waiting_usage
                  WHERE usage ->> 'key' = old.key COLLATE "C" AND meter = old.meter
                    AND usage -> 'value' = to_jsonb(old.value) AND reason = 'invalid'
                  LIMIT 1 FOR UPDATE SKIP LOCKED);
    RETURN FOUND OR old.tenant_key IS NOT NULL;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.withdraw_invalid FROM PUBLIC;

-- +goose StatementBegin
-- Old rows that are moved look like a backfill, so their second bill waits for a person. This withdraws it where the
-- row's usage already adds up to its value, and lists it like any other repeat.
CREATE OR REPLACE FUNCTION weir.withdraw_repeats(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    moment timestamptz := clock_timestamp();
BEGIN
    IF NOT EXISTS (SELECT FROM weir.waiting_usage WHERE (source, meter) = (m.source, m.meter) AND reason IN ('late', 'old')) THEN
        RETURN;
    END IF;
    WITH inserted AS MATERIALIZED (
        SELECT id, usage ->> 'key' AS key, (usage ->> 'at')::timestamptz AS at, usage ->> 'tenant_key' AS tenant_key,
               usage -> 'dimensions' AS dimensions, (usage ->> 'value')::numeric AS value
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND reason IN ('late', 'old') AND was IS NULL
           AND (noted_at < m.upgraded_at) IS NOT TRUE
    ), billed AS (
        SELECT key, at, tenant_key, sum(value) AS value
          FROM weir.usage
         WHERE meter = m.meter AND at >= c.rows_from AND key IN (SELECT key FROM inserted)
         GROUP BY key, at, tenant_key
    ), withdrawn AS (
        DELETE FROM weir.waiting_usage w
         USING inserted i JOIN billed USING (key, at, tenant_key, value)
         WHERE w.id = i.id AND i.value > 0
           AND (i.key, i.at, i.value) IN (SELECT key, at, value FROM weir.compared_rows WHERE pass = c.pass)
     RETURNING i.*
    )
    INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
    SELECT m.source, m.meter, key, at, min(tenant_key), min(dimensions::text)::jsonb, sum(value), moment
      FROM withdrawn
     GROUP BY key, at;
END
$function$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.withdraw_repeats FROM PUBLIC;

ALTER TABLE weir.waiting_usage ALTER id DROP IDENTITY;
ALTER TABLE weir.waiting_usage ALTER id SET DEFAULT weir.next_id();
ALTER TABLE weir.tallies ALTER id DROP IDENTITY;
ALTER TABLE weir.tallies ALTER id SET DEFAULT weir.next_id();

-- +goose StatementBegin
DO $$
DECLARE
    owner regrole := (SELECT relowner FROM pg_class WHERE oid = 'weir.followed_meters'::regclass);
    own   regrole := (SELECT oid FROM pg_roles WHERE rolname = current_user);
    step  text;
    entry record;
BEGIN
    -- If an administrator migrates, the new objects go to the owner of the old ones, whose functions must use them.
    FOR step IN
        SELECT format('ALTER ROUTINE %s OWNER TO %s', oid::regprocedure, owner)
          FROM pg_proc
         WHERE pronamespace = 'weir'::regnamespace AND proowner = own AND own <> owner
           AND (NOT prosecdef OR NOT EXISTS (SELECT FROM pg_trigger WHERE tgfoid = pg_proc.oid))
         UNION ALL
        SELECT format('ALTER TABLE %s OWNER TO %s', oid::regclass, owner)
          FROM pg_class
         WHERE relnamespace = 'weir'::regnamespace AND relowner = own AND own <> owner
           AND (relkind = 'r' OR relname = 'announced_change')
    LOOP
        EXECUTE step;
    END LOOP;

    FOR entry IN
        SELECT source, tgrelid, proowner, bool_and(weir.is_followed(m)) AS intact
          FROM weir.followed_meters m
          JOIN pg_proc p ON p.oid = to_regproc('weir.table_' || source)
          JOIN pg_trigger ON tgfoid = p.oid AND tgparentid = 0
         GROUP BY source, tgrelid, proowner
    LOOP
        IF pg_has_role(entry.proowner, 'USAGE') AND pg_has_role(entry.proowner, owner, 'USAGE') THEN
            PERFORM weir.create_trigger_function(entry.source, entry.tgrelid);
        ELSE
            PERFORM weir.create_triggers(entry.source, entry.tgrelid);
            UPDATE weir.followed_meters SET digest = '' WHERE source = entry.source AND NOT entry.intact; -- a gap stays known
        END IF;
    END LOOP;
END
$$;
-- +goose StatementEnd
