-- +goose Up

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
END
$function$;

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
    ELSIF NOT weir.has_primary_key(m) THEN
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

-- Is step 3 of weir.measure_change: it divides a change among those who have paid for the row.
--
-- A has paid 60 and B 40 for a row of B's, which falls to 30. B is refunded first, so the corrections are -40 to B and
-- -30 to A. If the row had moved to C as well, A's other 30 would go too, and be the charge to C.
--
-- payers returns the sums of shares. corrections is NULL if it would have to take usage from an unknown tenant.
CREATE OR REPLACE FUNCTION weir.divide_change(w weir.waiting_usage, old weir.reading, new weir.reading, shares weir.reading[], owed_before numeric, owed_after numeric, OUT payers weir.reading[], OUT corrections weir.reading[], OUT charge weir.reading)
 RETURNS record
 LANGUAGE plpgsql
AS $function$
DECLARE
    staying     numeric := weir.clamp(owed_before, 0, owed_after); -- is neither refunded nor new, and so may move
    to_refund   numeric := owed_before - staying;
    payer       weir.reading;
    refunded    numeric;
    moved       numeric;
    period_ends timestamptz;
    arrival     weir.reading;
BEGIN
    corrections := '{}';
    charge := new;
    charge.value := owed_after - staying;

    FOR payer IN
        SELECT w.meter, new.kind, NULL, tenant_key, sum(value), at, NULL, dimensions, old.key, NULL
          FROM unnest(shares) WITH ORDINALITY
         GROUP BY tenant_key, at, dimensions
        HAVING sum(value) <> 0
         ORDER BY tenant_key = old.tenant_key DESC NULLS LAST, dimensions = old.dimensions DESC, max(ordinality) DESC
    LOOP
        IF payer.tenant_key IS NULL AND w.reason = 'approved' THEN
            payer.tenant_key := old.tenant_key;
        END IF;
        charge.tenant_key := coalesce(charge.tenant_key, payer.tenant_key);
        charge.at := coalesce(charge.at, payer.at);

        refunded := weir.clamp(to_refund, 0, payer.value);
        moved := 0;
        IF (old.tenant_key, old.at, old.dimensions, old.key) <> (charge.tenant_key, charge.at, charge.dimensions, charge.key) THEN
            SELECT max(ends) INTO period_ends FROM weir.period(coalesce(payer.tenant_key, old.tenant_key, ''), w.meter, payer.at);
            IF period_ends > w.noted_at THEN -- what is invoiced stays
                moved := weir.clamp(staying, 0, payer.value - refunded);
            END IF;
        END IF;
        IF payer.tenant_key IS NULL AND refunded + moved <> 0 THEN
            corrections := NULL;
            RETURN;
        END IF;
        to_refund := to_refund - refunded;
        staying := staying - moved;

        IF old.tenant_key = charge.tenant_key AND payer.tenant_key <> charge.tenant_key THEN
            -- Only the row's parent has another tenant. The usage gets its new time or key, and stays with its payer.
            arrival := charge;
            arrival.tenant_key := payer.tenant_key;
            arrival.value := moved;
            corrections := corrections || arrival;
        ELSE
            charge.value := charge.value + moved;
        END IF;
        payers := payers || payer;
        payer.value := -refunded - moved;
        corrections := corrections || payer;
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.divide_change(weir.waiting_usage,weir.reading,weir.reading,weir.reading[],numeric,numeric) FROM PUBLIC;

-- Is step 1 of weir.measure_change: it says what tells how a summed event was billed.
--
--   shares   weir.row_shares has all of the row's usage
--   reading  beyond its shares, the row was billed as original reads
--   amount   the same, but the tenant of that time isn't known
--   none     earlier settings have billed the row, and weir can't tell how much
--
-- original is the row before its change, as read by billed_by, the settings of its time. old is the same by today's.
-- The row's shares add up to shared, and has_whole_share says whether one of them is marked as whole.
CREATE OR REPLACE FUNCTION weir.evidence_of_bill(m weir.followed_meters, billed_by weir.followed_meters, old weir.reading, original weir.reading, predates boolean, expired boolean, has_whole_share boolean, shared numeric)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
AS $function$
DECLARE
    price_varies    boolean := weir.varies(billed_by.mapping);
    usage_is_shared boolean; -- after new settings, weir.measure_changes has turned the row's kept usage into shares
    new_unit        boolean; -- the earlier settings read 5,000 where today's read 5: the column may have been rescaled
    even_older      boolean; -- than the earlier settings, too
    shared_at_birth boolean; -- the settings that billed the row have noted a share for all of its usage
BEGIN
    usage_is_shared := (predates OR old.at < m.remapped_at) AND (has_whole_share OR coalesce(original.at, old.at) >= m.shared_from);
    -- Without a primary key, rows of the same time have one key, so the shares may be those of several.
    IF usage_is_shared AND expired IS NOT TRUE AND (weir.has_primary_key(m) OR shared = original.value) THEN
        RETURN 'shares';
    END IF;

    IF predates THEN
        new_unit := nullif(original.value, 0) / nullif(old.value, 0) NOT BETWEEN 0.02 AND 50;
        even_older := original.at < (m.earlier ->> 'remapped_at')::timestamptz;
        IF original.at IS NULL OR NOT weir.measurable(original, lenient => true) THEN
            RETURN 'none';
        ELSIF expired OR usage_is_shared OR even_older OR new_unit THEN
            RETURN 'none';
        END IF;
    END IF;

    shared_at_birth := price_varies AND (old.at >= billed_by.mapped_from OR billed_by.mapped_from = billed_by.began);
    IF shared_at_birth AND NOT expired THEN
        RETURN 'shares';
    ELSIF expired OR price_varies THEN
        RETURN 'amount';
    ELSIF NOT predates AND weir.has_lookup(m.mapping ->> 'tenant') THEN
        RETURN 'amount';
    END IF;
    RETURN 'reading';
END
$function$;
REVOKE ALL ON ROUTINE weir.evidence_of_bill(weir.followed_meters,weir.followed_meters,weir.reading,weir.reading,boolean,boolean,boolean,numeric) FROM PUBLIC;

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
               coalesce(r.value, 0) = 0 AND d.key IS NULL AND refunded.key IS NULL
               AND (NOT looked_up OR weir.lacks_own_input(inputs) AND inputs NOT IN (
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
           AND (NOT weir.lacks_own_input(inputs)
                OR inputs IN (SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0))
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key, d.at) = (r.pass, r.key, r.at))
           AND NOT EXISTS (SELECT FROM weir.customers k WHERE k.tenant_key = r.tenant_key AND (NOT paying OR paying IS NULL AND customer IS NULL))
         ORDER BY at, key
         LIMIT 1);
END
$function$;

-- Reports whether the rows of a followed table have a key of their own. Otherwise weir.follow_table names an event by
-- its time, and the counter of a period by its tenant, so several rows may have one name.
-- It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.has_primary_key(m weir.followed_meters)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT strpos(m.row_key, CASE m.mapping ->> 'kind' WHEN 'period_counters' THEN 'weir_tenant' ELSE 'epoch FROM' END) = 0
$function$;
REVOKE ALL ON ROUTINE weir.has_primary_key(weir.followed_meters) FROM PUBLIC;

-- Reports whether an SQLSTATE may be caused by one row's values: bad data, a subquery with several rows, or an exception
-- that the application's function raises. A missing column, a lock or a timeout would fail for any row.
CREATE OR REPLACE FUNCTION weir.is_error_of_a_row(state text)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT left(state, 1) IN ('2', 'P')
$function$;
REVOKE ALL ON ROUTINE weir.is_error_of_a_row(text) FROM PUBLIC;

-- Reports whether an event that is dated before billing began was inserted since. Its changes are billed too if it has
-- a primary key, under which weir.spans notes it. A meter's since is a bound for all rows.
CREATE OR REPLACE FUNCTION weir.is_new_row(name text, r weir.reading, inserted boolean)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    m weir.followed_meters := (SELECT f FROM weir.followed_meters f WHERE (source, meter) = (name, r.meter));
BEGIN
    IF m.mapping ? 'since' THEN
        RETURN false;
    ELSIF NOT m.mapping ? 'key' AND (weir.has_primary_key(m) OR r.kind = 'period_counters') THEN
        -- Unlike a SELECT, this takes no predicate lock.
        INSERT INTO weir.spans AS s (meter, key, seen, seen_at)
        VALUES (r.meter, r.key, jsonb_build_object('meter', r.meter, 'key', r.key,
                                   'until', CASE WHEN NOT inserted THEN '-infinity' END), -- weir.review_rows forgets it
                CASE WHEN inserted THEN now() END)
            ON CONFLICT (meter, key) DO UPDATE SET seen_at = coalesce(excluded.seen_at, s.seen_at),
                                                   seen = CASE WHEN inserted THEN excluded.seen ELSE s.seen END
        RETURNING seen_at IS NOT NULL INTO inserted;
    END IF;
    RETURN inserted;
END
$function$;

-- Reports whether one of the row's own columns in a looked-up value is NULL or 0, given weir.compared_rows.inputs.
-- For tokens * (SELECT price …), a row without tokens has no value, whatever the price is.
CREATE OR REPLACE FUNCTION weir.lacks_own_input(inputs text)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT inputs ~ '[nz]'
$function$;
REVOKE ALL ON ROUTINE weir.lacks_own_input(text) FROM PUBLIC;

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
     WHERE (key, meter) = (old.key, w.meter) AND noted_at <= w.noted_at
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
           AND weir.has_primary_key(m); -- otherwise those may be other rows' shares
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

-- Is step 4 of weir.measure_change: it adds up all usage of a row, of which new is the last entry, and notes the sums as
-- the row's shares. The share that has new also says how much of the row's value they account for.
--
-- A row needs no shares if it will tell the same by itself: its readings don't vary, and it was billed what they say.
CREATE OR REPLACE FUNCTION weir.note_shares(w weir.waiting_usage, new weir.reading, usage weir.reading[], accounted_for numeric, is_whole boolean, row_varies boolean)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    WITH sums AS (
        SELECT tenant_key, at, dimensions, sum(value) AS value, max(ordinality) = cardinality(usage) AS has_new
          FROM unnest(usage) WITH ORDINALITY
         GROUP BY tenant_key, at, dimensions
    ), shares AS (
        SELECT *, CASE WHEN has_new THEN accounted_for ELSE 0 END AS seen FROM sums WHERE value <> 0 OR has_new
    )
    INSERT INTO weir.row_shares (row_at, at, noted_at, whole, meter, key, tenant_key, dimensions, value, seen)
    SELECT coalesce(new.at, w.noted_at), at, w.noted_at, is_whole, w.meter, new.key, tenant_key, dimensions, value, seen
      FROM shares
     WHERE row_varies OR is_whole OR EXISTS (SELECT FROM shares WHERE value <> seen);
END
$function$;
REVOKE ALL ON ROUTINE weir.note_shares(weir.waiting_usage,weir.reading,weir.reading[],numeric,boolean,boolean) FROM PUBLIC;

-- Is step 2 of weir.measure_change for a row that earlier settings have billed. old_value and new_value are by today's
-- settings, and new_value is NULL outside their filter.
--
-- Say the value was n, and is 2 * n now. A row of 100 was billed 100. If it grows to 130, its values are 200 and 260, and
-- 160 are owed. If it falls to 70, they are 200 and 140. That would refund 60, but the earlier settings say 70 are owed.
CREATE OR REPLACE FUNCTION weir.owed_after_new_settings(billed numeric, old_value numeric, new_value numeric, earlier_new_value numeric)
 RETURNS numeric
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    by_difference numeric; -- what today's settings add to the bill, or take from it
BEGIN
    IF old_value = new_value THEN -- a column that isn't filled yet refunds nothing
        RETURN billed;
    END IF;
    new_value := coalesce(new_value, 0);
    by_difference := billed + new_value - old_value;
    IF new_value BETWEEN 0 AND old_value THEN -- a fall goes as far as both settings allow
        RETURN least(new_value, weir.clamp(coalesce(earlier_new_value, new_value), by_difference, billed));
    END IF;
    RETURN weir.clamp(by_difference, 0, new_value); -- a backfill from 0 to 100 doesn't bill the 100 again
END
$function$;
REVOKE ALL ON ROUTINE weir.owed_after_new_settings(numeric,numeric,numeric,numeric) FROM PUBLIC;

-- Is step 2 of weir.measure_change for a row with a looked-up price: a fall refunds its part of what the row has cost,
-- and a rise has today's price. The values are at today's price too.
--
-- 100 tokens were billed 200, and cost 300 today. With 50 tokens, 100 are owed. With 110, it is 200 + 30.
CREATE OR REPLACE FUNCTION weir.owed_at_own_price(billed numeric, old_value numeric, new_value numeric)
 RETURNS numeric
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
BEGIN
    IF old_value IS NOT DISTINCT FROM new_value OR coalesce(old_value, 0) = new_value THEN -- the row only moves
        RETURN billed;
    END IF;
    old_value := coalesce(old_value, 0);
    new_value := coalesce(new_value, 0);
    IF old_value * new_value <= 0 THEN -- there is no proportion to go by
        RETURN new_value;
    ELSIF new_value / old_value > 1 THEN
        RETURN billed + new_value - old_value;
    END IF;
    RETURN trunc(billed * new_value / old_value, greatest(min_scale(billed), min_scale(new_value)));
END
$function$;
REVOKE ALL ON ROUTINE weir.owed_at_own_price(numeric,numeric,numeric) FROM PUBLIC;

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
        IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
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
        IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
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
               OR mapping ->> 'kind' = 'sum' AND NOT weir.has_primary_key(m))) f (fault, detail)
 WHERE f.detail IS NOT NULL
 ORDER BY 1, 3, 4
$function$;
-- +goose StatementEnd
