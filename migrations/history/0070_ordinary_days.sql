-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
-- The meters that weir migrate up has last found in its configuration. weir.usage_so_far reads one until a relay has
-- written it into weir.meters. Nothing is billed by this table.
CREATE TABLE IF NOT EXISTS weir.planned_meters (
    meter      text COLLATE "C" NOT NULL,
    aggregate  text NOT NULL,
    dimensions text[] NOT NULL,
    unit       interval,

    CONSTRAINT planned_meters_pkey PRIMARY KEY (meter)
);

ALTER TABLE weir.customers ADD COLUMN IF NOT EXISTS paying boolean;

ALTER TABLE weir.customers ADD COLUMN IF NOT EXISTS meters text[];

ALTER TABLE weir.customers ADD COLUMN IF NOT EXISTS mirrored boolean;

ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS decisions jsonb;

ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS policy_until timestamp with time zone;

ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS prove_at timestamp with time zone DEFAULT now();

ALTER TABLE weir.reconcilers ADD COLUMN IF NOT EXISTS allotment bigint;

ALTER TABLE weir.removals ADD COLUMN IF NOT EXISTS confirmed jsonb;

ALTER TABLE weir.seen ADD COLUMN IF NOT EXISTS at timestamp with time zone;

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS free numeric;

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS xact xid8;

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS last numeric[];

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS marks jsonb;

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS torn_at timestamp with time zone;

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS undivided boolean;
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_prove_idx;

CREATE INDEX CONCURRENTLY invoice_lines_prove_idx ON weir.invoice_lines (prove_at) WHERE prove_at IS NOT NULL AND NOT unsettled;

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_free_idx;

CREATE INDEX CONCURRENTLY windows_free_idx ON weir.windows (tenant_key) WHERE free IS NOT NULL OR shadowed IS NOT NULL;

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_torn_idx;

CREATE INDEX CONCURRENTLY windows_torn_idx ON weir.windows (tenant_key, meter) WHERE torn_at IS NOT NULL;

-- +goose StatementBegin
-- Adds to weir.payers what a row of weir.customers says now, unless that is no news. It runs in the application's
-- transactions, so it changes no row that a relay writes. With billed, the usage is sent until subscriptions are read.
CREATE OR REPLACE FUNCTION weir.add_payer(said weir.customers, present boolean, billed boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    latest weir.payers;
    gap    weir.payers; -- the time without a row, which the new row takes over
    noted  timestamptz;
    begins timestamptz;
BEGIN
    IF present THEN
        DELETE FROM weir.payers
         WHERE (tenant_key, exporter) = (said.tenant_key, said.exporter) AND NOT listed
           AND noted_at = (SELECT max(noted_at) FROM weir.payers
                            WHERE (tenant_key, exporter) = (said.tenant_key, said.exporter))
     RETURNING * INTO gap;
    END IF;
    SELECT * INTO latest
      FROM weir.payers
     WHERE (tenant_key, exporter) = (said.tenant_key, said.exporter)
     ORDER BY noted_at DESC
     LIMIT 1;
    IF (gap.noted_at < now()) IS NOT TRUE AND (latest.listed, latest.customer, latest.paying, latest.meters)
       IS NOT DISTINCT FROM (present, said.customer, said.paying, said.meters) THEN
        RETURN;
    END IF;
    noted := greatest(clock_timestamp(), latest.noted_at + interval '1 microsecond');
    begins := date_trunc('second', noted);
    IF latest.customer IS NOT NULL AND latest.paying IS NOT FALSE THEN -- a payer's last second is owed
        begins := begins + interval '1 second';
    END IF;
    INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer, paying, meters, subscribed)
    VALUES (said.tenant_key, said.exporter, noted,
            CASE WHEN latest.since IS NULL THEN '-infinity' ELSE coalesce(gap.since, greatest(begins, latest.since)) END,
            present, said.customer, said.paying, said.meters,
            CASE WHEN said.customer IS NULL OR NOT said.paying THEN NULL
                 WHEN billed THEN '{}'
                 WHEN latest.customer = said.customer AND gap.since IS NULL THEN latest.subscribed END)
        ON CONFLICT DO NOTHING;
END
$function$;
REVOKE ALL ON ROUTINE weir.add_payer(weir.customers,boolean,boolean) FROM PUBLIC;

-- Where a window's items go. A destination is an object with the lane, the account, the mode, the customer, and the
-- provider's meter or the feature. A window keeps that of its first item, unless a person has replaced its latest item.
--
-- If nobody pays for the window, configured has the key free. It also has the key shadow, so that relays of earlier
-- releases send nothing either.
CREATE OR REPLACE FUNCTION weir.address(w weir.windows)
 RETURNS TABLE(ref text, mapping_version text, configured jsonb, address jsonb)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT ref, mapping_version, configured, coalesce(
       CASE WHEN w.revision = 0 AND configured ? 'shadow' THEN configured END,
       CASE WHEN w.revision > 0 AND w.destination IS DISTINCT FROM configured THEN (
            WITH RECURSIVE sent (depth, next_ref, destination) AS ( -- the latest item, and those that replace it
                SELECT 0, ref || '/' || w.revision, w.destination
                 UNION ALL
                SELECT s.depth + 1, o.subject_ref || '~' || o.id,
                       o.payload - '{value,timestamp,dimensions}'::text[] || jsonb_build_object('lane', o.exporter, 'account', o.destination_account, 'mode', o.mode)
                  FROM sent s,
                       LATERAL (SELECT * FROM weir.outbox o
                                 WHERE o.identity = ANY (ARRAY(
                                       SELECT weir.identity(w.tenant_key, 'window', s.next_ref, coalesce(s.destination ->> 'lane', n.exporter), a, m, n.mapping_version)
                                         FROM unnest(ARRAY[s.destination ->> 'account', n.account]) a, unnest('{live,test}'::text[]) m))
                                 LIMIT 1) o)
            SELECT destination FROM sent WHERE depth = (SELECT max(depth) FROM sent)) END,
       w.destination, configured)
  FROM (SELECT concat_ws('/', w.source, w.meter, to_char(w.from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
                         CASE WHEN isfinite(w.to_at) THEN to_char(w.to_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') END,
                         CASE WHEN w.dimensions <> '{}' THEN encode(sha256(convert_to(w.dimensions, 'UTF8')), 'hex') END,
                         '@' || nullif(w.origin, '')) AS ref,
               s.exporter, s.account, s.mapping_version,
               CASE WHEN s.free AND NOT s.shadow THEN jsonb_build_object('shadow', '', 'free', s.exporter)
               WHEN NOT s.needs_customer OR s.customer IS NOT NULL THEN
               jsonb_build_object(CASE WHEN s.shadow THEN 'shadow' ELSE 'lane' END, s.exporter, 'account', s.account, 'mode', s.mode, 'customer', coalesce(s.customer, w.tenant_key))
               || CASE WHEN s.payload ? 'feature' THEN '{}' ELSE jsonb_build_object('meter', w.meter) END || s.payload
               WHEN s.shadow THEN jsonb_build_object('shadow', s.exporter) END AS configured
          FROM (SELECT) one
          LEFT JOIN LATERAL (
               SELECT r.*, m.mode, (m.cutover).at IS NOT NULL AND (m.cutover).route IS NULL AS shadow,
                      -- A deleted tenant's level goes on accruing without rows.
                      y.standing IN ('free', 'pending') OR y.standing = 'unknown' AND w.rows = 0 AND r.needs_customer AS free,
                      coalesce(y.customer, (SELECT c.customer FROM weir.customers c
                                             WHERE c.tenant_key = w.tenant_key AND c.exporter = r.exporter)) AS customer
                 FROM (SELECT m.*, CASE WHEN EXISTS (SELECT FROM weir.cutovers) THEN weir.cutover(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at)) END AS cutover
                         FROM weir.meters m
                        WHERE m.meter = w.meter AND m.valid_from <= w.from_at
                        ORDER BY m.valid_from DESC
                        LIMIT 1) m,
                      LATERAL (SELECT CASE WHEN (m.cutover).route ->> 'lane' <> m.exporter THEN (m.cutover).route END AS other) o,
                      LATERAL (SELECT coalesce(other ->> 'lane', m.exporter) AS exporter, coalesce(other ->> 'account', m.account) AS account,
                                      coalesce(other ->> 'mapping_version', m.mapping_version) AS mapping_version, coalesce(other -> 'payload', m.payload) AS payload,
                                      coalesce((other ->> 'needs_customer')::boolean, m.needs_customer) AS needs_customer) r
                 LEFT JOIN LATERAL (
                      -- One that couldn't be divided at a subscription's start is billed, and the comparison reports it.
                      SELECT * FROM weir.payer(w.tenant_key, r.exporter, w.meter, CASE
                             WHEN w.undivided AND (weir.payer(w.tenant_key, r.exporter, w.meter, w.first_at)).standing = 'free'
                             THEN w.last_at ELSE coalesce(w.first_at, w.from_at) END)
                       WHERE EXISTS (SELECT FROM weir.payers)
                      OFFSET 0) y ON true) s ON true
        OFFSET 0) n
$function$;

-- Has the escaped rows of one kind counted, and returns their number. A deleted row is inserted again. Any other row gets
-- a new mark, and so counts with its whole present value. If the mark stands for other usage too, that of another
-- source or of another row of the view, weir.count_alone counts the row instead. It also counts a deleted row whose note
-- lacks a column that the table's constraints, partitioning or triggers need.
CREATE OR REPLACE FUNCTION weir.bill_escaped(view text, what text)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known  weir.views := (SELECT v FROM weir.views v WHERE v.view = bill_escaped.view);
    tops   regclass[] := ARRAY(SELECT id FROM weir.tables_behind(view, known.mark) WHERE top);
    e      weir.escaped_rows;
    target regclass;
    kept   text;
    keys   text;
    fields text[];
    filled text[]; -- SQL for their values
    same   text;
    spare  name[];
    unused name[]; -- the columns that an INSERT into an attached table can do without
    scant  boolean; -- the note lacks another one
    listed text;   -- SQL for all columns of the saved row
    write  text;
    reset  text;   -- SQL that sets a row's columns to the saved ones
    fanned xid8;   -- the mark that alone was found for
    taken  text[] := '{}'; -- the places of the changed rows that were counted without a new mark
    lost   text;
    place  record;
    latest jsonb;
    unsure boolean;
    billed bigint := 0;
    barred bigint := 0;
    reason text;
    gone   bigint := 0;
    moving text := coalesce(current_setting('weir.moving', true), '');
    marks  name[] := ARRAY(SELECT mark FROM weir.views);
    reads  name[] := ARRAY(SELECT unnest(columns) FROM weir.tables_behind(view, known.mark) WHERE top EXCEPT SELECT known.mark);
    shared boolean := EXISTS (SELECT FROM weir.sharers(view));
    alone  boolean := shared;
    twins  bigint[] := ARRAY(SELECT unnest(array_agg(r.id)) FROM weir.escaped_rows r -- one row may have been put back, and deleted again
                              WHERE r.view = bill_escaped.view AND r.what = bill_escaped.what GROUP BY r.data HAVING count(*) > 1);
BEGIN
    IF tops = '{}' OR (what IN ('copied', 'changed', 'deleted', 'renewed')) IS NOT TRUE THEN
        RAISE EXCEPTION 'weir.bill_escaped: name the view, as source_NAME or subscription_NAME, and copied, changed, deleted or renewed' USING ERRCODE = 'invalid_parameter_value';
    ELSIF pg_visible_in_snapshot(pg_current_xact_id(), weir.counted(view)) THEN
        RAISE EXCEPTION 'weir.bill_escaped: the server''s transaction ids went backwards: try again when they have passed %', pg_snapshot_xmax(weir.counted(view))
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF what = 'deleted' AND EXISTS (SELECT FROM weir.escaped_rows r WHERE r.view = bill_escaped.view AND r.what = 'renewed' AND pg_visible_in_snapshot(r.mark, weir.counted(r.view))) THEN
        RAISE EXCEPTION 'weir.bill_escaped: a deleted row may be a renewed one, which is billed: run SELECT weir.bill_escaped(%, ''renewed'') first', quote_literal(view)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    -- A pass that has begun may still see a deleted row. This waits for that pass, or makes it fail.
    UPDATE weir.cursors SET cut = cut + 1, written_at = CASE WHEN copied THEN written_at ELSE now() END WHERE 'source_' || source = view;
    DELETE FROM weir.escaped_rows r
     WHERE r.view = bill_escaped.view AND r.id = ANY (ARRAY(SELECT weir.harmless_notes(bill_escaped.view)));
    PERFORM set_config('weir.moving', 'billing', true);
    SET CONSTRAINTS ALL IMMEDIATE; -- a deferred one would refuse the commit, and so all rows
    FOR e IN SELECT * FROM weir.escaped_rows r
              WHERE r.view = bill_escaped.view AND r.what = bill_escaped.what
                AND (r.certain OR r.what = 'renewed' OR (r.what = 'deleted') <> pg_visible_in_snapshot(r.mark, weir.counted(r.view)))
              ORDER BY CASE r.what WHEN 'renewed' THEN -r.id ELSE r.id END
                FOR UPDATE LOOP
        target := CASE WHEN cardinality(tops) = 1 THEN tops[1] ELSE coalesce(pg_partition_root(e.relation), e.relation) END;
        -- Starting from a row of NULLs, no domain checks a column that the note lacks.
        kept := format(CASE jsonb_typeof(e.data) WHEN 'string' THEN '(SELECT (($1 #>> ''{}'')::%s).*)' ELSE 'jsonb_populate_record(ROW((NULL::%1$s).*)::%1$s, $1)' END, target);
        IF what = 'changed' AND starts_with(view, 'source_') AND NOT shared AND e.mark IS DISTINCT FROM fanned THEN
            fanned := e.mark;
            EXECUTE format('SELECT count(DISTINCT meter) > 1 OR count(*) > (SELECT count(*) FROM (%2$s) t)
                              FROM weir.%1$I WHERE xact = $1', view,
                           (SELECT string_agg(format('SELECT FROM %s WHERE weir_xact = $1', t), ' UNION ALL ') FROM unnest(tops) t)) INTO alone USING e.mark;
        END IF;
        spare := weir.spare_columns(view, target, restorable => known.mark <> 'weir_xact' AND what IN ('copied', 'deleted'));
        unused := CASE WHEN known.mark = 'weir_xact' AND what IN ('copied', 'deleted') THEN weir.spare_columns(view, target, restorable => true) END;
        SELECT string_agg(format('t.%1$I = k.%1$I', attname), ' AND ') FILTER (WHERE attnum = ANY (p.key)),
               array_agg(quote_ident(attname) ORDER BY attnum) FILTER (WHERE value IS NOT NULL),
               array_agg(value ORDER BY attnum) FILTER (WHERE value IS NOT NULL),
               string_agg(format('%1$I = k.%1$I', attname), ', ') FILTER (WHERE saved AND NOT marking AND attgenerated = '' AND attidentity <> 'a'),
               string_agg(format('t.%1$I::text IS NOT DISTINCT FROM k.%1$I::text', attname), ' AND ') FILTER (WHERE saved AND NOT marking),
               string_agg(quote_ident(attname), ', ') FILTER (WHERE NOT saved AND NOT marking AND attgenerated = '' AND (attnum = ANY (p.key)
                   OR attname = ANY (reads) AND (p.key IS NULL OR what IN ('copied', 'deleted'))
                   OR attname <> ALL (array_remove(spare, NULL)) AND EXISTS ( -- a column that billing needs may have had this name
                      SELECT FROM jsonb_each(CASE WHEN jsonb_typeof(e.data) = 'object' THEN e.data END) j
                       WHERE j.key::name NOT IN (SELECT a.attname FROM pg_attribute a WHERE a.attrelid = target)))),
               bool_or(NOT saved AND NOT marking AND attname <> ALL (array_remove(unused, NULL))),
               string_agg(CASE WHEN attname = known.mark THEN '$2'
                               WHEN attgenerated = 'v' THEN format('(%s)::%s', pg_get_expr(adbin, adrelid), format_type(atttypid, atttypmod))
                               ELSE quote_ident(attname) END, ', ' ORDER BY attnum)
          INTO keys, fields, filled, reset, same, lost, scant, listed
          FROM pg_attribute
          LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
          LEFT JOIN (SELECT indkey::int2[] AS key FROM pg_index -- the primary key, or else a unique key that the row has values for
                      WHERE indrelid = target AND (indisprimary OR indisunique AND indpred IS NULL AND indexprs IS NULL AND NOT EXISTS (
                            SELECT FROM pg_attribute a WHERE a.attrelid = target AND a.attnum = ANY (indkey) AND e.data ->> a.attname IS NULL))
                      ORDER BY indisprimary DESC, indexrelid LIMIT 1) p ON true
         CROSS JOIN LATERAL (SELECT e.data ? attname OR jsonb_typeof(e.data) = 'string' AND attname <> ALL (array_remove(spare, NULL)), attname = ANY (marks)) c (saved, marking)
         CROSS JOIN LATERAL (SELECT CASE WHEN attgenerated <> '' THEN NULL
                                         WHEN attname = known.mark THEN '$2'
                                         WHEN marking THEN format('least(coalesce(%I, ''0''), ''2'')', attname)
                                         WHEN saved THEN quote_ident(attname)
                                         WHEN attnotnull AND NOT atthasdef AND attidentity = '' AND attname = ANY (spare) THEN quote_literal(weir.blank(atttypid)) END) v (value)
         WHERE attrelid = target AND attnum > 0 AND NOT attisdropped;
        IF lost IS NOT NULL THEN
            RAISE EXCEPTION 'weir.bill_escaped: the saved row % has no value for % of %, so nothing is billed', e.id, lost, target USING ERRCODE = 'undefined_column',
                HINT = 'If a column was renamed, run UPDATE weir.escaped_rows SET data = data - ''OLD'' || jsonb_build_object(''NEW'', data -> ''OLD'') WHERE data ? ''OLD'', and try again.';
        END IF;
        EXECUTE format('SELECT t.tableoid AS part, t.ctid AS id, t.%3$I AS mark FROM %1$s t, %2$s k WHERE %4$s AND t.tableoid::text || t.ctid::text <> ALL ($3) LIMIT 1 FOR NO KEY UPDATE OF t',
                       target, kept, known.mark,
                       format(CASE WHEN what = 'renewed' THEN 't.%1$I = k.%1$I AND %2$s'
                                   WHEN what <> 'deleted' THEN 't.%1$I = $2 AND %2$s'
                                   WHEN keys IS NOT NULL THEN 't.%1$I IN ($2, ''2'') AND %2$s AND %3$s'
                                   ELSE 'false' END, known.mark, coalesce(keys, same), same))
           INTO place USING e.data, e.mark, taken;
        IF what = 'renewed' THEN
            IF place.id IS NULL AND keys IS NULL THEN
                EXECUTE format('SELECT true FROM %s t, %s k WHERE t.weir_xact = k.weir_xact LIMIT 1', target, kept) INTO unsure USING e.data;
                IF unsure THEN
                    RAISE EXCEPTION 'weir.bill_escaped: % has no key, and a renewed row has changed since, so it can''t be found', target USING ERRCODE = 'no_data_found',
                        HINT = 'weir.escaped_rows has the new marks in data. In the rows that have them, set weir_xact to ''2'' if they are billed, or else to DEFAULT. Then try again.';
                END IF;
            END IF;
            EXECUTE format('UPDATE %s t SET weir_xact = $3 WHERE t.tableoid = $1 AND t.ctid = $2 RETURNING weir.row_json(t.*)', target)
               INTO latest USING place.part, place.id, e.mark;
            IF place.id IS NULL AND shared THEN -- the call for another source may have restored its mark
                EXECUTE format('SELECT weir.row_json(t.*) FROM %s t, %s k WHERE t.weir_xact <= $2 AND %s LIMIT 1', target, kept, coalesce(keys, same))
                   INTO latest USING e.data, greatest(e.mark, '2');
            END IF;
            IF latest IS NULL THEN -- it was deleted since, so its note gets the mark back
                EXECUTE format('UPDATE weir.escaped_rows SET mark = $3 WHERE view = $2 AND id = (
                                SELECT d.id FROM weir.escaped_rows d, LATERAL %s t, %s k WHERE d.view = $2 AND d.what = ''deleted'' AND d.mark = k.weir_xact AND %s ORDER BY %s DESC LIMIT 1)
                                RETURNING data', replace(kept, '$1', 'd.data'), kept, coalesce(keys, 'true'), same) INTO latest USING e.data, e.view, e.mark;
                DELETE FROM weir.escaped_rows r WHERE r.view = e.view AND r.what = 'deleted' AND r.mark = e.mark AND r.data = latest AND pg_visible_in_snapshot(r.mark, weir.counted(r.view));
            END IF;
            -- What remains is a change, if the row differs from the one that was counted. Only so can the note be deleted.
            UPDATE weir.escaped_rows r SET what = 'changed', certain = true, data = coalesce(weir.without(latest, spare, target), r.data) WHERE r.view = e.view AND r.id = e.id;
            billed := billed + (latest IS NOT NULL)::int;
            CONTINUE WHEN e.mark > '0' AND e.was IS NOT NULL AND pg_visible_in_snapshot(e.mark, weir.counted(view))
                      AND (latest IS NULL OR jsonb_typeof(latest) = 'string' OR EXISTS (SELECT FROM unnest(reads) c WHERE latest -> c::text IS DISTINCT FROM e.was -> c::text));
        ELSIF place.id IS NOT NULL AND (what <> 'deleted' OR place.mark = '2') AND NOT alone THEN
            EXECUTE format('UPDATE %s SET %I = pg_current_xact_id() WHERE tableoid = $1 AND ctid = $2', target, known.mark) USING place.part, place.id;
            billed := billed + 1;
        ELSIF (CASE WHEN place.id IS NULL THEN what <> 'changed' ELSE what <> 'deleted' OR place.mark = '2' END) THEN
            IF place.id IS NULL THEN
                write := format('INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE SELECT %s FROM %s k', target, array_to_string(fields, ', '), array_to_string(filled, ', '), kept);
            ELSE
                write := format('UPDATE %s SET weir_xact = $2 WHERE tableoid = %s AND ctid = %L', target, place.part, place.id);
            END IF;
            BEGIN
                IF scant AND place.id IS NULL THEN
                    EXECUTE format('SELECT true FROM %s t, %s k WHERE %s', target, kept, coalesce(keys, 'false')) INTO unsure USING e.data;
                    IF unsure OR keys IS NOT NULL AND e.id = ANY (twins) THEN
                        RAISE EXCEPTION 'a row of %, or an equal note, has the key of the saved row %', target, e.id USING ERRCODE = 'unique_violation';
                    END IF;
                    PERFORM weir.count_alone(substr(view, 8), NULL, e.data, NULL, NULL,
                        weir.view_over(format('weir.%I', view)::regclass, target, format('TABLE %s UNION ALL SELECT %s FROM %s k', target, listed, kept)));
                ELSIF alone THEN
                    PERFORM weir.count_alone(substr(view, 8), write, e.data,
                        format('UPDATE %s t SET %s FROM %s k WHERE t.weir_xact = $2 RETURNING %s', target, coalesce(reset, 'weir_xact = $2'), kept, same),
                        CASE what WHEN 'changed' THEN e.was END);
                ELSE
                    EXECUTE write USING e.data, pg_current_xact_id();
                END IF;
                billed := billed + 1;
                IF what = 'changed' THEN
                    taken := taken || (place.part::text || place.id::text);
                END IF;
            EXCEPTION WHEN integrity_constraint_violation THEN
                barred := barred + 1;
                reason := SQLERRM;
                CONTINUE;
            END;
        ELSIF place.id IS NULL THEN
            EXECUTE format('SELECT true FROM %s t, %s k WHERE %s LIMIT 1', target, kept, coalesce(keys, same)) INTO unsure USING e.data;
            IF unsure IS NULL AND NOT EXISTS (SELECT FROM weir.escaped_rows r WHERE r.view = e.view AND r.id > e.id AND r.mark = e.mark AND r.was = e.data) THEN
                gone := gone + 1;
                CONTINUE;
            END IF;
        END IF; -- else a deleted row that is back already, or an earlier version of a changed one
        DELETE FROM weir.escaped_rows r WHERE r.view = e.view AND r.id = e.id;
    END LOOP;
    PERFORM set_config('weir.moving', moving, true);
    IF barred > 0 THEN
        RAISE WARNING 'weir.bill_escaped: rows that a constraint refuses stay in weir.escaped_rows, % in all: %', barred, reason
            USING HINT = format('Correct them in its column data, and call weir.bill_escaped again. Or %s, and delete them from weir.escaped_rows.',
                                CASE WHEN starts_with(view, 'source_') THEN 'record their usage in weir.usage' ELSE 'enqueue their items yourself' END);
    END IF;
    IF gone > 0 THEN
        RAISE WARNING 'weir.bill_escaped: changed rows that were deleted since stay in weir.escaped_rows, % in all', gone
            USING HINT = 'Insert rows with the usage that isn''t billed. Then delete these from weir.escaped_rows.';
    END IF;
    RETURN billed;
END
$function$;

-- Follows each move of a cursor. It refuses one that would pass hidden rows, and decides which of the noted writes the
-- pass has missed: it has seen the same writes as this function.
CREATE OR REPLACE FUNCTION weir.check_pass()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
DECLARE
    name    text;
    problem text;
    known   weir.views;
    behind  regclass[];
    present text; -- SQL for the rows that have the tallies' marks; NULL if weir may not read them all
    lost    bigint;
BEGIN
    IF TG_RELID = 'weir.staged_rows'::regclass THEN -- a subscription reads a staged row once more, for its item
        UPDATE weir.escaped_rows e SET certain = true
         WHERE NOT certain AND what = 'deleted' AND (e.view, e.mark) IN (SELECT 'subscription_' || subscription, xact FROM gone);
        RETURN NULL;
    ELSIF TG_RELID = 'weir.escaped_rows'::regclass THEN
        RAISE EXCEPTION 'a renewed row would count twice if it were dismissed: run SELECT weir.bill_escaped(%, ''renewed'')', quote_literal(OLD.view)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF TG_RELID = 'weir.cursors'::regclass THEN
        name := 'source_' || coalesce(NEW.source, OLD.source);
    ELSIF TG_RELID = 'weir.subscriptions'::regclass THEN
        name := 'subscription_' || coalesce(NEW.name, OLD.name);
    ELSE
        RAISE EXCEPTION 'weir.check_pass() belongs to weir''s cursors alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF TG_OP <> 'UPDATE' THEN
        DELETE FROM weir.tallies WHERE view = name;
        DELETE FROM weir.escaped_rows WHERE view = name;
        DELETE FROM weir.views WHERE view = name;
        INSERT INTO weir.views (view, mark)
        SELECT name, CASE TG_TABLE_NAME WHEN 'cursors' THEN 'weir_xact' ELSE 'weir_' || substr(name, 14) END
         WHERE TG_OP = 'INSERT' AND name <> 'source_usage';
        PERFORM weir.note_tables(name);
        RETURN NULL;
    END IF;
    problem := weir.hidden_rows(name, OLD.snapshot);
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    known := (SELECT v FROM weir.views v WHERE v.view = name);
    SELECT array_agg(id), CASE WHEN bool_and(has_table_privilege(id, 'SELECT') AND NOT row_security_active(id)) FILTER (WHERE top) THEN
           string_agg(format('UNION ALL SELECT %1$I, -1 FROM %2$s %3$s WHERE %1$I > ''0'' AND %1$I = ANY (ARRAY(SELECT mark FROM taken WHERE rows > 0))',
                             known.mark, CASE WHEN pg_partition_root(id) IS NULL THEN 'ONLY' END, id), ' ') FILTER (WHERE top) END
      INTO behind, present FROM weir.tables_behind(known.view, known.mark);
    -- A tally for fewer rows may commit after the pass that has taken its mark.
    EXECUTE format('WITH taken AS (DELETE FROM weir.tallies WHERE view = $1 AND (%s AND mark < pg_snapshot_xmax($2) OR rows <= 0) AND pg_visible_in_snapshot(mark, $2) RETURNING mark, rows)
                    SELECT coalesce(sum(rows), 0) FROM (SELECT sum(rows) AS rows FROM (TABLE taken %s) w GROUP BY mark) m WHERE rows > 0',
                   weir.uncounted('mark', OLD.snapshot), coalesce(present, 'LIMIT 0')) INTO lost USING name, NEW.snapshot;
    IF TG_TABLE_NAME = 'subscriptions' AND NOT behind @> known.tables AND has_table_privilege(format('weir.%I', name), 'SELECT') THEN -- staged rows are read once more
        EXECUTE format('SELECT $2 + count(*) FROM (SELECT key COLLATE "C", xact FROM weir.staged_rows WHERE subscription = $1 EXCEPT
                        SELECT key::text COLLATE "C", xact FROM weir.%I WHERE xact > ''0'' AND xact IN (SELECT xact FROM weir.staged_rows)) s', name) INTO lost USING substr(name, 14), lost;
    END IF;
    INSERT INTO weir.escaped_rows (view, what, relation, mark, data, certain)
    SELECT name, 'lost', behind[1], pg_snapshot_xmin(OLD.snapshot), jsonb_build_object('rows', lost), true WHERE lost > 0;
    PERFORM weir.note_tables(name);
    DELETE FROM weir.escaped_rows WHERE view = name AND id = ANY (ARRAY(SELECT weir.harmless_notes(name)));
    WITH judged AS (
        SELECT e.id, (what = 'deleted') = CASE
               WHEN TG_TABLE_NAME = 'cursors' THEN NOT pg_visible_in_snapshot(mark, OLD.snapshot)
               WHEN what = 'copied' THEN NOT pg_visible_in_snapshot(mark, OLD.snapshot) AND pg_visible_in_snapshot(noted_by, NEW.snapshot)
               ELSE NOT pg_visible_in_snapshot(mark, OLD.snapshot)
                    OR EXISTS (SELECT FROM weir.staged_rows s WHERE s.xact = e.mark AND s.subscription = substr(e.view, 14)) END AS missed
          FROM weir.escaped_rows e
         WHERE e.view = name AND NOT certain AND pg_visible_in_snapshot(mark, NEW.snapshot)
    ), seen AS (
        DELETE FROM weir.escaped_rows e USING judged j WHERE e.view = name AND e.id = j.id AND NOT j.missed
    )
    UPDATE weir.escaped_rows e SET certain = true FROM judged j WHERE e.view = name AND e.id = j.id AND j.missed;
    IF known.guarded AND cardinality(behind) > 1 THEN
        PERFORM weir.watch_partitions(name, known.mark, behind);
    END IF;
    RETURN NULL;
END
$function$;

-- Adds to weir.payers what no trigger has seen: the rows that are older than their lane's history, and changes by
-- TRUNCATE or logical replication. If it races with a change of a row, its next call corrects the result.
CREATE OR REPLACE FUNCTION weir.complete_payers(lane text)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET lock_timeout TO '2s'
AS $function$
DECLARE
    missed text;
    said   weir.customers;
BEGIN
    IF NOT EXISTS (SELECT FROM weir.payers WHERE exporter = lane) AND NOT EXISTS (
       SELECT FROM weir.customers WHERE exporter = lane AND (customer IS NULL OR num_nonnulls(paying, meters) > 0)) THEN
        RETURN;
    END IF;
    FOR missed IN
        SELECT tenant_key
          FROM (SELECT tenant_key, customer, paying, meters FROM weir.customers WHERE exporter = lane
                 UNION ALL
                SELECT tenant_key, customer, paying, meters
                  FROM (SELECT DISTINCT ON (tenant_key) * FROM weir.payers WHERE exporter = lane
                         ORDER BY tenant_key DESC, noted_at DESC) y
                 WHERE listed) both_sides
         GROUP BY tenant_key, customer, paying, meters
        HAVING count(*) = 1
    LOOP
        SELECT * INTO said FROM weir.customers WHERE tenant_key = missed AND exporter = lane;
        said.tenant_key := missed;
        said.exporter := lane;
        PERFORM weir.add_payer(said, FOUND, NOT EXISTS (SELECT FROM weir.payers WHERE tenant_key = missed));
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.complete_payers(text) FROM PUBLIC;

-- Drops a view, and the triggers that depend on columns of its tables, so that the columns' types can change. Call
-- weir.restore_view in the same transaction. The view of customers that weir init has made goes along with a source's.
CREATE OR REPLACE FUNCTION weir.drop_view(view text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    dropped regclass[] := ARRAY(
        SELECT oid FROM pg_class
         WHERE oid = to_regclass(format('weir.%I', view))
            OR starts_with(view, 'source_') AND relname = 'weir_customers' AND relnamespace = to_regnamespace('public')
           AND relkind = 'v' AND pg_has_role(relowner, 'USAGE')
         ORDER BY relname <> 'weir_customers');
BEGIN
    UPDATE weir.views v
       SET saved = concat((SELECT string_agg(concat(
                          format('CREATE VIEW %1$s %2$s AS %3$s ALTER VIEW %1$s OWNER TO %4$s;', c.oid::regclass,
                                 'WITH (' || array_to_string(c.reloptions, ', ') || ')', pg_get_viewdef(c.oid), c.relowner::regrole),
                          (SELECT string_agg(format('GRANT SELECT ON %s TO %s;', c.oid::regclass, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END), '')
                             FROM aclexplode(c.relacl) WHERE privilege_type = 'SELECT')), '' ORDER BY array_position(dropped, c.oid::regclass))
                             FROM pg_class c WHERE c.oid = ANY (dropped)),
                          (SELECT string_agg(pg_get_triggerdef(id) || ';', '') FROM weir.guards(v.view) WHERE job IN ('begun', 'final') AND NOT cloned))
     WHERE v.view = drop_view.view AND to_regclass(format('weir.%I', v.view)) IS NOT NULL;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'weir.drop_view: weir.% is not the view of an attached table or a subscription', view USING ERRCODE = 'undefined_table';
    END IF;
    EXECUTE format('DROP VIEW %s;', array_to_string(dropped, ', '))
         || (SELECT coalesce(string_agg(format('DROP TRIGGER %I ON %s', name, relation), ';'), '') FROM weir.guards(view) WHERE job IN ('begun', 'final') AND NOT cloned);
END
$function$;

-- The usage that some notes of an attached table stand for. A changed row appears twice: as it is, and negated as it
-- was counted. amount is NULL unless the row is a valid one of a sum or a count. A view of several tables yields nothing.
CREATE OR REPLACE FUNCTION weir.escaped_usage(view text, ids bigint[])
 RETURNS TABLE(tenant_key text, meter text, at timestamp with time zone, dimensions jsonb, aggregate text, amount numeric, rows integer, value numeric)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
AS $function$
DECLARE
    tops regclass[] := ARRAY(SELECT id FROM weir.tables_behind(view, 'weir_xact') WHERE top);
    side record;
BEGIN
    FOR side IN SELECT * FROM (VALUES (1, 'data'), (-1, 'was')) s (factor, saved)
                 WHERE cardinality(tops) = 1 AND starts_with(view, 'source_') LOOP
        RETURN QUERY EXECUTE format(
            'SELECT v.tenant_key::text COLLATE "default", v.meter::text COLLATE "default", v.at, coalesce(v.dimensions, ''{}''),
                    m.aggregate, $3 * CASE WHEN coalesce(v.tenant_key, '''') = '''' THEN NULL
                                           WHEN m.aggregate = ''sum'' THEN v.value
                                           WHEN m.aggregate = ''count'' THEN CASE WHEN v.value < 0 THEN -1 WHEN v.value >= 0 THEN 1 END END,
                    $3, $3 * v.value
               FROM (%s) v
               LEFT JOIN LATERAL (SELECT aggregate FROM weir.meters m WHERE m.meter = v.meter AND m.valid_from <= v.at
                                   ORDER BY m.valid_from DESC LIMIT 1) m ON true',
            weir.view_over(format('weir.%I', view)::regclass, tops[1], format(
                'SELECT k.* FROM weir.escaped_rows e, jsonb_populate_record(
                        CASE jsonb_typeof(e.%2$I) WHEN ''string'' THEN (e.%2$I #>> ''{}'')::%1$s ELSE ROW((NULL::%1$s).*)::%1$s END,
                        CASE jsonb_typeof(e.%2$I) WHEN ''string'' THEN ''{}'' ELSE e.%2$I END || jsonb_build_object(''weir_xact'', e.mark)) k
                  WHERE e.view = $1 AND e.id = ANY ($2) AND e.what IN (''changed'', ''copied'', ''deleted'') AND e.%2$I IS NOT NULL',
                tops[1], side.saved)))
          USING view, ids, side.factor;
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.escaped_usage(text,bigint[]) FROM PUBLIC;

-- Creates weir's triggers on the tables behind a view, and accepts these tables as the right ones. final is a condition
-- on their columns: a row counts when it first holds. NULL keeps the condition, and '' removes it.
CREATE OR REPLACE FUNCTION weir.guard(view text, final text DEFAULT NULL::text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET client_min_messages TO 'warning'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = guard.view);
    problem text := weir.hidden_rows(view, weir.counted(view));
    t       record;
    holds   text;
    called  name;
    part    text[];
BEGIN
    IF NOT EXISTS (SELECT FROM weir.tables_behind(view, known.mark)) THEN
        RAISE EXCEPTION 'weir.guard: weir.% is not the view of an attached table or a subscription', view
            USING ERRCODE = 'undefined_table', HINT = 'Write source_NAME or subscription_NAME. The view must read the table''s column of type xid8.';
    ELSIF strpos(problem, 'weir.guard(') = 0 THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    final := nullif(coalesce(final, weir.final_of(view)), '');
    PERFORM weir.unguard(view);
    FOR t IN SELECT * FROM weir.tables_behind(view, known.mark) LOOP
        IF t.top AND final IS NOT NULL THEN
            -- An index takes only a condition that depends on nothing but the row. A view writes it with the row's name.
            EXECUTE format('CREATE TEMP TABLE weir_row (LIKE %s); CREATE INDEX ON pg_temp.weir_row (%I) WHERE (%3$s);
                            CREATE TEMP VIEW weir_final AS SELECT FROM pg_temp.weir_row, (SELECT) other WHERE (%3$s) IS TRUE', t.id, known.mark, final);
            holds := substring(pg_get_viewdef('pg_temp.weir_final'::text::regclass) FROM '\sWHERE (.*);$');
            DROP TABLE pg_temp.weir_row CASCADE;
        END IF;
        PERFORM weir.watch_table(view, known.mark, t.id);
        FOREACH part SLICE 1 IN ARRAY ARRAY[
            ['begun', 'BEFORE INSERT', format('FOR EACH ROW WHEN (NEW.%I = CASE WHEN %s THEN ''1'' ELSE pg_current_xact_id() END)', known.mark, replace(holds, 'weir_row.', 'NEW.'))],
            ['final', 'BEFORE UPDATE', format('FOR EACH ROW WHEN (%2$s AND (OLD.%1$I = ''1'' OR OLD.%1$I = ''0'' AND NOT %3$s) OR OLD.%1$I > ''1'' AND NEW.%1$I = ''1'')',
                                              known.mark, replace(holds, 'weir_row.', 'NEW.'), replace(holds, 'weir_row.', 'OLD.'))]] LOOP
            CONTINUE WHEN final IS NULL OR NOT t.top;
            called := format('weir_%s_%s', part[1], left(md5(view || t.id::oid), 8));
            EXECUTE format('CREATE TRIGGER %I %s ON %s %s EXECUTE FUNCTION weir.mark_final(%L, %L)',
                           called, part[2], t.id, part[3], view, known.mark);
        END LOOP;
        -- Postgres clones row triggers to a new partition, if its creator may execute their function.
        EXECUTE (SELECT coalesce(min(format('GRANT EXECUTE ON FUNCTION weir.mark_final TO %s', relowner::regrole)), '')
                   FROM pg_class WHERE oid = t.id AND relkind = 'p' AND final IS NOT NULL AND NOT has_function_privilege(relowner, 'weir.mark_final()', 'EXECUTE'));
        IF t.top AND final IS NOT NULL THEN -- rows that were written without the trigger: some can still wait, and some are final
            EXECUTE format('ALTER TABLE %1$s DISABLE TRIGGER %5$I; UPDATE %1$s SET %2$I = ''1'' WHERE %3$s AND (%4$s) IS NOT TRUE;
                            UPDATE %1$s SET %2$I = pg_current_xact_id() WHERE %2$I = ''1'' AND (%4$s); ALTER TABLE %1$s ENABLE TRIGGER %5$I',
                           t.id, known.mark, weir.uncounted(known.mark, weir.counted(view)), final, 'weir_final_' || left(md5(view || t.id::oid), 8));
        END IF;
    END LOOP;
    UPDATE weir.views v SET guarded = true, final = guard.final, names = '{}' WHERE v.view = guard.view;
    PERFORM weir.note_tables(view);
    UPDATE weir.views v SET tables = ARRAY(SELECT unnest(v.tables) UNION SELECT unnest(known.tables)) -- the next pass must know which have left
     WHERE v.view = guard.view AND EXISTS (SELECT FROM weir.staged_rows s WHERE 'subscription_' || s.subscription = v.view);
    problem := weir.hidden_rows(view, weir.counted(view)); -- row security stops only a table with triggers
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$function$;

-- Lists the undecided notes in weir.escaped_rows whose writes leave no usage of an attached table unbilled:
--
--   - the view shows the same usage before and after the write, or none;
--   - the write only sets columns to NULL, and adds no quantity. That is like deleting a counted row;
--   - the changed row is older than the source.
--
-- A note that can't be judged isn't listed, so it is reported. The limit keeps a huge UPDATE from stalling the passes.
CREATE OR REPLACE FUNCTION weir.harmless_notes(view text)
 RETURNS SETOF bigint
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
AS $function$
DECLARE
    unused CONSTANT xid8 := '9223372036854775807';
    source regclass := to_regclass(format('weir.%I', view));
    behind record;
    joins  boolean; -- the view may hide a row only because its partner is gone
    shown  text;
BEGIN
    IF NOT starts_with(view, 'source_')
       OR NOT EXISTS (SELECT FROM weir.escaped_rows e WHERE e.view = harmless_notes.view AND NOT certain) THEN
        RETURN;
    END IF;
    RETURN QUERY
    SELECT id FROM weir.escaped_rows e JOIN weir.cursors c ON 'source_' || c.source = e.view
     WHERE e.view = harmless_notes.view AND NOT certain AND what = 'changed'
       AND mark > '2' AND was ->> 'weir_xact' = mark::text AND pg_visible_in_snapshot(mark, c.since);

    SELECT id, columns, count(*) OVER () AS tables INTO behind FROM weir.tables_behind(view, 'weir_xact') WHERE top;
    IF behind.tables IS DISTINCT FROM 1 OR EXISTS ( -- a note has no value for a virtual column
       SELECT FROM pg_attribute WHERE attrelid = behind.id AND attname = ANY (behind.columns) AND attgenerated = 'v') THEN
        RETURN;
    END IF;
    joins := EXISTS (SELECT FROM pg_rewrite w
                       JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = w.oid
                      WHERE w.ev_class = source AND d.refclassid IN ('pg_class'::regclass, 'pg_proc'::regclass)
                        AND d.refobjid NOT IN (source, behind.id));
    shown := weir.view_over(source, behind.id, format(
        'TABLE %1$s UNION ALL SELECT * FROM jsonb_populate_record(ROW((NULL::%1$s).*)::%1$s, weir_version.saved || %2$L)',
        behind.id, jsonb_build_object('weir_xact', unused::text)));
    RETURN QUERY EXECUTE format($q$
        SELECT e.id
          FROM (SELECT id, data, was,
                       was IS NOT NULL AND NOT EXISTS (
                       SELECT FROM unnest($2) c WHERE data -> c NOT IN ('null', was -> c)) AS erased
                  FROM weir.escaped_rows
                 WHERE view = $1 AND NOT certain AND data ?& $2
                   AND CASE what WHEN 'changed' THEN data -> 'weir_xact' = was -> 'weir_xact'
                                 ELSE what IN ('copied', 'deleted') AND was IS NULL AND NOT $3 END
                 LIMIT 20000) e
         WHERE NOT EXISTS (
               SELECT FROM (VALUES (e.data, 1), (e.was, -1)) weir_version (saved, sign), LATERAL (%s) u
                WHERE weir_version.saved IS NOT NULL AND u.xact = %L AND NOT (e.erased AND u.value IS NULL)
                GROUP BY u.meter, u.value, u.at,
                         CASE WHEN NOT e.erased THEN jsonb_build_array(u.tenant_key, u.dimensions, u.key) END
               HAVING sum(weir_version.sign) > 0 OR sum(weir_version.sign) < 0 AND NOT e.erased)$q$, shown, unused)
     USING view, behind.columns::text[], joins;
EXCEPTION WHEN OTHERS THEN -- a view may raise any error
    RETURN;
END
$function$;
REVOKE ALL ON ROUTINE weir.harmless_notes(text) FROM PUBLIC;

-- A changed customer or meter leaves a request for the next aggregation pass, as a changed edge does: that judges the
-- tenant's windows again. The tenant '' stands for all, and the edge infinity for none.
CREATE OR REPLACE FUNCTION weir.note_destination()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_RELID NOT IN ('weir.customers'::regclass, 'weir.payers'::regclass, 'weir.meters'::regclass) THEN
        RAISE EXCEPTION 'weir.note_destination() belongs to weir.customers, weir.payers and weir.meters alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF TG_OP = 'UPDATE' AND OLD IS NOT DISTINCT FROM NEW THEN
        RETURN NULL;
    ELSIF TG_OP = 'TRUNCATE' OR TG_RELID = 'weir.meters'::regclass THEN
        INSERT INTO weir.flushes (tenant_key, edge) VALUES ('', 'infinity');
    ELSE
        INSERT INTO weir.flushes (tenant_key, edge)
        SELECT DISTINCT t, timestamptz 'infinity' FROM unnest(ARRAY[OLD.tenant_key, NEW.tenant_key]) t WHERE t IS NOT NULL;
    END IF;
    RETURN NULL;
END
$function$;

-- The trigger on an application's table that fills weir.escaped_rows. Its arguments are the view and the mark's column.
-- It changes no row and refuses none.
CREATE OR REPLACE FUNCTION weir.note_escape()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
 SET extra_float_digits TO '1'
 SET plan_cache_mode TO 'force_generic_plan'
 SET standard_conforming_strings TO 'on'
AS $function$
#variable_conflict use_variable
DECLARE
    own     xid8 := pg_current_xact_id_if_assigned();
    counted pg_snapshot;
    oldest  xid8;    -- no row with a lower mark waits for weir
    reused  boolean; -- the server's transaction ids went backwards
    shown   text;    -- SQL for a hash of the columns that the view reads
    former  text := 'old_rows t'; -- SQL for the rows as they were before the statement
    escaped text;    -- a query of the rows to note
    spare   name[];  -- the columns that the notes leave out
    added   bigint;
    passed  bigint;
    hashes  bigint[];
    suspect boolean;
    moving  text := current_setting('weir.moving', true); -- on, or billing within weir.bill_escaped
    callers text;
    renewed text := 'false'; -- SQL for whether a row has got a new mark by accident
    fields  text;    -- SQL for the columns that the view reads, as a list of texts
    severed text;    -- SQL for whether a row has only lost references to other rows
    -- The queries have the parameters $1 own, $2 reused, $3 oldest, $4 counted, $5 the view and $6 the table.
    staged  CONSTANT text := 'EXISTS (SELECT FROM weir.staged_rows s WHERE s.xact = mark AND ''subscription_'' || s.subscription = $5)';
BEGIN
    IF TG_NARGS <> 2 THEN
        RAISE EXCEPTION 'weir.note_escape() belongs to the triggers of weir.guard alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF own IS NULL AND TG_OP <> 'TRUNCATE' OR moving = 'billing' AND TG_OP = 'INSERT' THEN
        RETURN NULL;
    ELSIF TG_ARGV[1] = 'weir_xact' THEN
        SELECT snapshot INTO counted FROM weir.cursors WHERE source = substr(TG_ARGV[0], 8);
    ELSE
        SELECT snapshot INTO counted FROM weir.subscriptions WHERE name = substr(TG_ARGV[0], 14);
        IF TG_OP IN ('DELETE', 'TRUNCATE') THEN
            SELECT xact INTO oldest FROM weir.staged_rows ORDER BY xact LIMIT 1;
        END IF;
    END IF;
    IF counted IS NULL OR NOT EXISTS (SELECT FROM weir.views v WHERE v.view = TG_ARGV[0] AND (TG_RELID = ANY (v.tables) OR pg_partition_root(TG_RELID) = ANY (v.tables))) THEN
        RETURN NULL; -- no longer a table of the view
    END IF;
    reused := pg_visible_in_snapshot(own, counted);
    oldest := least(oldest, pg_snapshot_xmin(counted));

    -- An ordinary statement ends after one test and its tally. Postgres keeps the plan of a test that isn't in EXECUTE.
    -- THIS BLOCK ONLY READS, and names every column that the writes below it use. If a block that catches errors wrote,
    -- it would take a subtransaction's id, and 65 of those in one transaction slow down every snapshot on the server.
    BEGIN
        IF TG_OP = 'INSERT' AND TG_ARGV[1] = 'weir_xact' THEN
            SELECT count(*) FILTER (WHERE t.weir_xact = own), bool_or(t.weir_xact NOT IN (own, '1')) INTO added, suspect FROM new_rows t;
        ELSIF TG_OP = 'INSERT' THEN
            EXECUTE format('SELECT count(*) FILTER (WHERE %1$I = $1), bool_or(%1$I NOT IN ($1, ''1'')) FROM new_rows', TG_ARGV[1]) INTO added, suspect USING own;
        ELSIF TG_OP = 'UPDATE' THEN
            shown := weir.digest(TG_ARGV[0], TG_RELID, false);
            EXECUTE format('SELECT (SELECT sum(hashtextextended(%1$I::text, %2$s)) FROM old_rows) <> (SELECT sum(hashtextextended(%1$I::text, %2$s)) FROM new_rows)', TG_ARGV[1], shown) INTO suspect;
        ELSIF TG_OP = 'TRUNCATE' THEN -- it also fires the triggers of the partitions that have one
            suspect := true;
            former := format('%s t WHERE %I > ''0'' AND (tableoid = $6 OR tableoid NOT IN (SELECT relation FROM weir.guards($5) WHERE job = ''emptied''))', TG_RELID::regclass, TG_ARGV[1]);
            EXECUTE format('SELECT t.* FROM %s t WHERE %I > ''0'' LIMIT 0', TG_RELID::regclass, TG_ARGV[1]);
        ELSIF TG_ARGV[1] = 'weir_xact' THEN
            SELECT bool_or(t.weir_xact >= oldest), count(*) FILTER (WHERE pg_visible_in_snapshot(t.weir_xact, counted)) INTO suspect, passed FROM old_rows t;
            shown := CASE WHEN passed > 0 AND moving IS DISTINCT FROM 'on' AND NOT reused THEN weir.digest(TG_ARGV[0], TG_RELID, true) END;
            IF shown IS NOT NULL THEN
                EXECUTE format('SELECT %s FROM old_rows LIMIT 0', shown);
            END IF;
        ELSE
            EXECUTE format('SELECT true FROM old_rows WHERE %I >= $1', TG_ARGV[1]) INTO suspect USING oldest;
        END IF;
    EXCEPTION WHEN undefined_column OR insufficient_privilege THEN -- the mark is gone, or weir may not read a truncated table
        RAISE WARNING 'weir.%: rows of this statement may go unbilled: %', TG_ARGV[0], SQLERRM;
        RETURN NULL;
    END;
    IF TG_OP = 'DELETE' AND shown IS NOT NULL THEN -- an array holds a limited number of hashes
        FOR hashes IN EXECUTE format('SELECT array_agg(%1$s) FROM old_rows WHERE weir_xact <> ''1'' AND pg_visible_in_snapshot(weir_xact, $1) ' || CASE WHEN passed > 1000000 THEN 'GROUP BY %1$s %% $2' ELSE '' END,
                                     shown) USING counted, passed / 1000000 LOOP
            INSERT INTO weir.tallies (view, mark, rows, removed) VALUES (TG_ARGV[0], own, 0, hashes);
        END LOOP;
    END IF;
    IF added > 0 AND NOT reused THEN
        INSERT INTO weir.tallies (view, mark, rows) VALUES (TG_ARGV[0], own, added);
    ELSIF suspect AND TG_OP <> 'INSERT' THEN
        EXECUTE format('INSERT INTO weir.tallies (view, mark, rows) SELECT $5, mark, sum(n) FROM (SELECT %I, -1 FROM %s %s) w (mark, n)
                         WHERE mark >= $3 AND NOT pg_visible_in_snapshot(mark, $4) GROUP BY mark HAVING sum(n) < 0 OR sum(n) > 0 AND mark = $1', TG_ARGV[1], former,
                       CASE TG_OP WHEN 'UPDATE' THEN format('UNION ALL SELECT %1$I, 1 FROM new_rows', TG_ARGV[1]) END)
          USING own, reused, oldest, counted, TG_ARGV[0], TG_RELID;
    END IF;
    IF (CASE moving WHEN 'billing' THEN false WHEN 'on' THEN added > 0 AND TG_ARGV[1] = 'weir_xact' ELSE suspect OR reused END) IS NOT TRUE THEN
        RETURN NULL;
    END IF;

    -- A new mark is meant only if the statement spells it out. Its value is the same as that of an upsert's excluded row.
    GET DIAGNOSTICS callers = PG_CONTEXT;
    IF TG_OP = 'UPDATE' AND TG_ARGV[1] = 'weir_xact' AND concat_ws(' ', current_query(), callers) !~* 'weir_xact"?\s*=\s*\(?(default\M|(pg_catalog\.)?pg_current_xact_id)' THEN
        renewed := format('(mark <> earlier AND earlier NOT IN (''1'', $1) AND earlier >= %L AND NOT pg_visible_in_snapshot(mark, $4))',
                          (SELECT CASE WHEN v.final IS NULL THEN '0' ELSE '1' END FROM weir.views v WHERE v.view = TG_ARGV[0]));
    END IF;
    -- Deleting a row may set the foreign key of millions of counted rows to NULL. Their usage stays billed.
    SELECT string_agg(format('ROW(%I)::text', attname), ', ' ORDER BY i),
           string_agg(format('n.fields[%1$s] IN (o.fields[%1$s]%2$s)', i, CASE WHEN refers THEN ', ''()''' END), ' AND ')
      INTO fields, severed
      FROM (SELECT attname, row_number() OVER () AS i, EXISTS (
                   SELECT FROM pg_constraint WHERE conrelid = TG_RELID AND contype = 'f' AND attnum = ANY (conkey)) AS refers
              FROM weir.views v
              JOIN pg_attribute ON attrelid = TG_RELID AND attname = ANY (v.columns)
             WHERE v.view = TG_ARGV[0] AND v.mark = 'weir_xact' AND TG_OP = 'UPDATE') c
    HAVING bool_or(refers);
    escaped := CASE
        WHEN moving = 'on' THEN 'SELECT ''renewed'', ''2''::xid8, weir.row_json(t.*), NULL::jsonb FROM new_rows t WHERE t.weir_xact = $1'
        WHEN TG_OP = 'INSERT' THEN format('SELECT ''copied'', t.%1$I, weir.row_json(t.*), NULL::jsonb FROM new_rows t WHERE t.%1$I <> ''1'' AND (t.%1$I <> $1 OR $2)', TG_ARGV[1])
        -- Postgres lists the two versions of the rows in the same order, also of those that move to another partition.
        WHEN TG_OP = 'UPDATE' THEN format('SELECT CASE WHEN %4$s THEN ''renewed'' WHEN mark = $1 THEN ''copied'' ELSE ''changed'' END,
                                          CASE WHEN %4$s THEN earlier ELSE mark END, weir.row_json(n.r), weir.row_json(o.r)
                                     FROM (SELECT row_number() OVER (), %1$I, %2$s, ARRAY[%5$s]::text[], coalesce(t.*) FROM old_rows t) o (i, earlier, shown, fields, r)
                                     JOIN (SELECT row_number() OVER (), %1$I, %2$s, ARRAY[%5$s]::text[], coalesce(t.*) FROM new_rows t) n (i, mark, shown, fields, r) USING (i)
                                    WHERE %4$s OR CASE mark WHEN $1 THEN $2 AND earlier <> $1
                                                  ELSE (mark > ''2'' OR mark = ''2'' AND earlier = ''2'') AND (mark, n.shown) <> (earlier, o.shown)
                                                       AND NOT (%6$s) AND NOT %3$s END',
                                          TG_ARGV[1], shown, staged, renewed, fields, coalesce(severed, 'false'))
        ELSE format('SELECT ''deleted'', mark, weir.row_json(r), NULL::jsonb FROM (SELECT %I, coalesce(t.*) FROM %s) o (mark, r)
                      WHERE mark >= $3 AND (NOT pg_visible_in_snapshot(mark, $4) OR %s)', TG_ARGV[1], former, staged) END;
    spare := weir.spare_columns(TG_ARGV[0], TG_RELID, restorable => TG_ARGV[1] <> 'weir_xact' AND (TG_OP <> 'UPDATE' OR reused));
    EXECUTE format('INSERT INTO weir.escaped_rows (view, relation, what, mark, data, was)
                    SELECT $5, $6, what, mark, weir.without(data, $7, $6), weir.without(was, $7, $6) FROM (%s OFFSET 0) e (what, mark, data, was)', escaped)
      USING own, reused, oldest, counted, TG_ARGV[0], TG_RELID, spare;
    RETURN NULL;
END
$function$;

-- Keeps the history of weir.customers in weir.payers, once a row of the lane has said more than a customer.
CREATE OR REPLACE FUNCTION weir.note_payer()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    bare weir.customers;
    own  boolean; -- the tenant has been its own customer
BEGIN
    IF TG_RELID <> 'weir.customers'::regclass THEN
        RAISE EXCEPTION 'weir.note_payer() belongs to weir.customers alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF TG_OP = 'DELETE' OR NEW.customer IS NOT NULL AND num_nonnulls(NEW.paying, NEW.meters, NEW.mirrored) = 0 THEN
        IF (SELECT min(noted_at) FROM weir.payers
             WHERE hashtext(exporter) = hashtext(coalesce(NEW.exporter, OLD.exporter))) IS NULL THEN
            RETURN NULL;
        END IF;
    END IF;
    own := EXISTS (SELECT FROM weir.meters WHERE exporter = NEW.exporter AND NOT needs_customer)
       AND EXISTS (SELECT FROM weir.periods WHERE customer = NEW.tenant_key AND exporter = NEW.exporter AND item <> '');
    IF TG_OP = 'INSERT' AND current_setting('transaction_isolation') = 'serializable' AND NOT own THEN
        -- Sign-ups that read the history would fail each other. This row takes over a time without one all the same.
        INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer, paying, meters)
        VALUES (NEW.tenant_key, NEW.exporter, clock_timestamp(), '-infinity', true, NEW.customer, NEW.paying, NEW.meters)
            ON CONFLICT DO NOTHING;
        RETURN NULL;
    END IF;
    bare.tenant_key := coalesce(OLD.tenant_key, NEW.tenant_key);
    bare.exporter := coalesce(OLD.exporter, NEW.exporter);
    IF TG_OP <> 'INSERT' THEN
        PERFORM weir.add_payer(OLD, true, true); -- the row may be older than the history
        IF (OLD.tenant_key, OLD.exporter) IS DISTINCT FROM (NEW.tenant_key, NEW.exporter) THEN
            PERFORM weir.add_payer(bare, false, false);
        END IF;
    ELSIF own
      AND NOT EXISTS (SELECT FROM weir.payers -- deleted and inserted again
                       WHERE (tenant_key, exporter) = (NEW.tenant_key, NEW.exporter) AND noted_at >= now()) THEN
        bare.customer := NEW.tenant_key;
        PERFORM weir.add_payer(bare, true, true);
    END IF;
    IF TG_OP <> 'DELETE' THEN
        PERFORM weir.add_payer(NEW, true, false);
    END IF;
    RETURN NULL;
END
$function$;
REVOKE ALL ON ROUTINE weir.note_payer() FROM PUBLIC;

-- The windows of a tenant that were left unsent as free, and have a payer now. A relay of an earlier release marks
-- them as shadowed.
CREATE OR REPLACE FUNCTION weir.owed_again(tenant text)
 RETURNS SETOF tid
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT w.ctid
  FROM weir.windows w
 WHERE EXISTS (SELECT FROM weir.payers y WHERE y.tenant_key = tenant)
   AND w.tenant_key = tenant AND (w.free IS NOT NULL OR w.shadowed IS NOT NULL) AND w.next_at IS NULL
   AND (SELECT a.configured ? 'shadow' FROM weir.address(w) a) IS NOT TRUE
$function$;
REVOKE ALL ON ROUTINE weir.owed_again(text) FROM PUBLIC;

-- A tenant's total of a meter between two edges, over all series. This is its only definition. With uncounted, it includes
-- the rows that no pass has counted. latest is the time of the latest usage in it, and NULL if there is none. additive says
-- whether the totals of several databases add up. All are NULL for an unknown meter.
--
-- A window that an edge divides counts where its usage began. One that has moved to another database counts there.
CREATE OR REPLACE FUNCTION weir.period_total(tenant text, meter_name text, begins timestamp with time zone, ends timestamp with time zone, uncounted boolean, OUT total numeric, OUT latest timestamp with time zone, OUT additive boolean)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'on'
 SET jit TO 'off'
 SET max_parallel_workers_per_gather TO '0'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
#variable_conflict use_column
DECLARE
    kind    text;
    spans   tstzmultirange; -- when the meter has that aggregate
    listed  text[];         -- its dimensions as the period begins
    loose   jsonb;          -- the usage that is in no window
    part    numeric;
    newest  timestamptz;
    reached timestamptz;
    planned weir.planned_meters; -- its settings while no relay has stored any
BEGIN
    IF uncounted AND NOT EXISTS (SELECT FROM weir.meters WHERE meter = meter_name)
       AND has_table_privilege('weir.planned_meters', 'SELECT') THEN
        SELECT * INTO planned FROM weir.planned_meters WHERE meter = meter_name;
        IF NOT EXISTS (SELECT FROM weir.planned_meters UNION ALL SELECT FROM weir.meters) THEN
            RAISE WARNING 'weir knows no meters yet, so it takes % for a sum', to_json(left(meter_name, 100))
                USING HINT = 'Run weir migrate up with your configuration, or start a relay.';
            planned.aggregate := 'sum';
        END IF;
    END IF;
    -- A new aggregate is billed on top of the old one.
    FOR kind, spans, listed IN
        SELECT aggregate, range_agg(span), (array_agg(dimensions::text ORDER BY valid_from) FILTER (WHERE span && tstzrange(begins, ends)))[1]::text[]
          FROM (SELECT *, tstzrange(valid_from, lead(valid_from) OVER (ORDER BY valid_from)) AS span FROM weir.meters WHERE meter = meter_name) m
         GROUP BY aggregate
        HAVING bool_or(span && tstzrange(begins, ends))
         UNION ALL
        SELECT planned.aggregate, '{(,)}', planned.dimensions WHERE planned.aggregate IS NOT NULL
    LOOP
        spans := spans * tstzmultirange(tstzrange(CASE WHEN kind NOT IN ('last', 'time_weighted') THEN begins END, ends));
        SELECT coalesce(jsonb_agg(t), '[]') INTO loose
          FROM weir.cursors c, LATERAL (
               SELECT from_at AS at, last_at, dimensions::jsonb, key, value, count, max, last
                 FROM weir.strays t
                WHERE (t.source, t.meter, t.tenant_key) = (c.source, meter_name, tenant) AND t.from_at <@ spans
               OFFSET 0) t;
        IF uncounted THEN
            loose := loose || weir.uncounted_usage(tenant, meter_name, range_merge(spans), kind);
        END IF;
        IF kind IN ('sum', 'count') OR kind = 'time_weighted' AND ends < now() - interval '840 hours' THEN -- retention thins out old levels
            WITH RECURSIVE sources (source) AS ( -- the index begins with them
                SELECT min(source) FROM weir.windows
                 UNION ALL
                SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source) FROM sources s WHERE s.source IS NOT NULL
            )
            SELECT sum(total), max(last_at) INTO part, newest
              FROM (SELECT w.* FROM sources s, LATERAL (
                           SELECT sum(total) AS total, max(CASE WHEN last_at < ends THEN last_at ELSE coalesce(first_at, from_at) END) AS last_at
                             FROM weir.windows w
                            WHERE (w.source, w.tenant_key, w.meter) = (s.source, tenant, meter_name) AND w.from_at > begins - interval '1 hour' AND w.from_at < ends
                              AND w.aggregate = kind AND coalesce(w.first_at, w.from_at) >= begins AND coalesce(w.first_at, w.from_at) < ends) w
                     UNION ALL
                    SELECT CASE kind WHEN 'sum' THEN value WHEN 'count' THEN count END, last_at
                      FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, value numeric, count numeric)
                     WHERE at <@ spans) u;
        ELSIF kind IN ('max', 'unique') THEN
            WITH own AS MATERIALIZED (
                SELECT source, from_at, dimensions, total, CASE WHEN last_at < ends THEN last_at ELSE coalesce(first_at, from_at) END AS last_at,
                       row_number() OVER (PARTITION BY dimensions ORDER BY total DESC) = 1 AS largest
                  FROM weir.windows w
                 WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate IN ('max', 'unique') AND w.aggregate = kind
                   AND coalesce(w.first_at, w.from_at) >= begins AND coalesce(w.first_at, w.from_at) < ends AND w.carried IS DISTINCT FROM w.rows
            ), pieces AS MATERIALIZED (
                SELECT s.dimensions COLLATE "C" AS dimensions, l.key COLLATE "C" AS key, l.max, l.last_at
                  FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, dimensions jsonb, key text, max numeric), weir.series(l.dimensions, listed) s
                 WHERE l.at <@ spans
            ), further AS ( -- the keys that may be missing from their series' largest window
                SELECT o.dimensions, k.key
                  FROM own o, LATERAL (
                       SELECT key FROM weir.seen k
                        WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions) = (o.source, tenant, meter_name, o.from_at, o.dimensions)
                       OFFSET 0) k
                 WHERE NOT o.largest
                 UNION
                SELECT dimensions, key FROM pieces WHERE key <> ''
            )
            SELECT CASE kind
                   WHEN 'max' THEN (SELECT sum(total) FROM (SELECT max(total) AS total FROM (SELECT dimensions, total FROM own UNION ALL SELECT dimensions, max FROM pieces) u GROUP BY dimensions) s)
                   ELSE (SELECT coalesce(sum(total), 0) FROM own WHERE largest)
                      + (SELECT count(*)
                           FROM further f
                           LEFT JOIN own o ON o.largest AND o.dimensions = f.dimensions
                          WHERE (SELECT true FROM weir.seen k
                                  WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions, k.key) = (o.source, tenant, meter_name, o.from_at, o.dimensions, f.key)) IS NULL) END,
                   greatest((SELECT max(last_at) FROM own), (SELECT max(last_at) FROM pieces))
              INTO part, newest;
        ELSIF kind = 'last' THEN -- a series keeps its level from earlier periods
            WITH RECURSIVE series (dimensions) AS (
                SELECT min(w.dimensions) FROM weir.windows w WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate = 'last'
                 UNION ALL
                SELECT (SELECT min(w.dimensions) FROM weir.windows w WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate = 'last' AND w.dimensions > s.dimensions)
                  FROM series s
                 WHERE s.dimensions IS NOT NULL
            ), levels AS MATERIALIZED (
                SELECT DISTINCT ON (dimensions) *
                  FROM (SELECT w.*
                          FROM series s, LATERAL (
                               SELECT from_at FROM weir.windows w
                                WHERE (w.tenant_key, w.meter, w.dimensions) = (tenant, meter_name, s.dimensions) AND w.aggregate = 'last' AND w.from_at < ends AND w.last_at < ends
                                ORDER BY w.from_at DESC
                                LIMIT 1) n, LATERAL (
                               SELECT dimensions, total, last_at, names, carried IS DISTINCT FROM rows AS here FROM weir.windows w
                                WHERE (w.tenant_key, w.meter, w.dimensions) = (tenant, meter_name, s.dimensions) AND w.aggregate = 'last'
                                  AND w.from_at BETWEEN date_trunc('hour', n.from_at, 'UTC') AND n.from_at AND w.last_at < ends
                               OFFSET 0) w
                         UNION ALL
                        SELECT s.dimensions, l.last, l.last_at, m.dimensions, true
                          FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, dimensions jsonb, last numeric),
                               LATERAL ((SELECT dimensions FROM weir.meters WHERE meter = meter_name AND valid_from <= l.at ORDER BY valid_from DESC LIMIT 1)
                                         UNION ALL
                                        SELECT planned.dimensions WHERE planned.aggregate IS NOT NULL) m,
                               weir.series(l.dimensions, m.dimensions) s
                         WHERE l.at <@ spans) u
                 ORDER BY dimensions, last_at DESC, total DESC
            )
            SELECT sum(total), max(last_at) INTO part, newest
              FROM levels -- another list of dimensions ends all series
             WHERE here AND (names = (SELECT names FROM levels ORDER BY last_at DESC LIMIT 1)) IS NOT FALSE;
        ELSIF EXISTS (SELECT FROM weir.tenants WHERE tenant_key = tenant AND state = 'moved') THEN -- its levels have gone along
            SELECT 0, greatest(max(last_at), (SELECT max(last_at) FROM jsonb_to_recordset(loose) AS l (last_at timestamptz))) INTO part, newest
              FROM weir.windows w
             WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate = 'time_weighted' AND w.held = 'tenant_moved' AND w.from_at < ends;
        ELSE -- Level × time, up to now. A period's last two minutes are billed ahead.
            reached := CASE WHEN ends <= now() + interval '2 minutes' THEN ends ELSE now() END;
            WITH settings AS MATERIALIZED (
                SELECT valid_from, valid_to, era, names, seconds FROM weir.weighted_meters WHERE meter = meter_name
                 UNION ALL
                SELECT '-infinity', 'infinity', '-infinity', planned.dimensions, extract(epoch FROM planned.unit)
                 WHERE planned.aggregate IS NOT NULL
            ), pieces AS MATERIALIZED (
                SELECT d.dimensions COLLATE "C" AS dimensions, coalesce(l.key, '') COLLATE "C" AS key, l.last_at AS at, l.last AS level, s.names
                  FROM jsonb_to_recordset(loose) AS l (last_at timestamptz, dimensions jsonb, key text, last numeric)
                  JOIN settings s ON l.last_at >= s.valid_from AND l.last_at < s.valid_to, weir.series(l.dimensions, s.names) d
            ), series AS ( -- The running sums of weir.levels hold before fresh.
                SELECT dimensions, min(at) AS fresh
                  FROM (SELECT dimensions, stale_from AS at FROM weir.accruals WHERE (tenant_key, meter) = (tenant, meter_name) UNION ALL SELECT dimensions, at FROM pieces) u
                 GROUP BY 1
            ), areas AS ( -- from the start of time to either end
                SELECT e.dimensions, m.sign * (coalesce(b.area, 0) + coalesce(c.area, 0)) / s.seconds AS area
                  FROM series e
                  JOIN settings s ON greatest(begins, s.valid_from) < least(reached, s.valid_to)
                 CROSS JOIN LATERAL (VALUES (-1::numeric(21, 20), greatest(begins, s.valid_from)), (1, least(reached, s.valid_to))) m (sign, at)
                  LEFT JOIN LATERAL (
                       SELECT l.total * extract(epoch FROM m.at) - l.moment AS area
                         FROM weir.levels l
                        WHERE (l.tenant_key, l.meter, l.dimensions) = (tenant, meter_name, e.dimensions) AND l.at >= s.era AND l.at < least(e.fresh, m.at)
                        ORDER BY l.at DESC
                        LIMIT 1) b ON true
                 CROSS JOIN LATERAL (
                       SELECT sum((c.level - coalesce(c.previous,
                                  (SELECT CASE WHEN o.names = s.names THEN o.level END
                                     FROM weir.levels o -- compared as a row, so that only the primary key fits
                                    WHERE (o.tenant_key, o.meter, o.dimensions) = (tenant, meter_name, e.dimensions)
                                      AND o.key BETWEEN c.key AND c.key AND (o.key, o.at) < (c.key, c.at) AND (o.key, o.at) >= (c.key, s.era)
                                    ORDER BY o.key DESC, o.at DESC
                                    LIMIT 1), 0)) * (extract(epoch FROM m.at) - extract(epoch FROM c.at))) AS area
                         FROM (SELECT key, at, min(level) AS level, lag(min(level)) OVER (PARTITION BY key ORDER BY at) AS previous
                                 FROM (SELECT key, at, CASE WHEN names = s.names THEN level ELSE 0 END AS level
                                         FROM weir.levels l
                                        WHERE (l.tenant_key, l.meter, l.dimensions) = (tenant, meter_name, e.dimensions) AND l.at >= greatest(e.fresh, s.era) AND l.at < m.at
                                        UNION ALL
                                       SELECT key, at, level FROM pieces p WHERE p.dimensions = e.dimensions AND p.at >= s.era AND p.at < m.at) u
                                WHERE e.fresh < m.at
                                GROUP BY key, at) c) c
            )
            SELECT sum(area), CASE WHEN sum(area) <> 0 THEN CASE WHEN reached < ends THEN reached ELSE begins + (ends - begins) / 2 END END INTO part, newest
              FROM (SELECT round(sum(area), 9) AS area FROM areas GROUP BY dimensions) a;
        END IF;
        total := trim_scale(coalesce(total, 0) + coalesce(part, 0));
        latest := greatest(latest, newest);
        additive := additive IS NOT FALSE AND kind IN ('sum', 'count');
    END LOOP;
END
$function$;

-- Removes notes of an attached table. With bill, it first records their usage in weir.usage: for a changed row, the
-- difference to what was counted. Unlike weir.bill_escaped, it never writes the application's table.
CREATE OR REPLACE FUNCTION weir.settle_escaped(view text, ids bigint[], bill boolean)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
DECLARE
    kinds text[];
BEGIN
    -- A pass that has begun may still see a deleted row. This waits for that pass, or makes it fail.
    UPDATE weir.cursors c SET cut = c.cut + 1, written_at = CASE WHEN c.copied THEN c.written_at ELSE now() END
     WHERE 'source_' || c.source = view;
    kinds := ARRAY(SELECT e.what FROM weir.escaped_rows e
                    WHERE e.view = view AND e.id = ANY (ids) AND e.what IN ('changed', 'copied', 'deleted')
                      AND (e.certain OR (e.what = 'deleted') <> pg_visible_in_snapshot(e.mark, weir.counted(view)))
                      FOR UPDATE);
    IF NOT FOUND OR cardinality(kinds) IS DISTINCT FROM cardinality(ids) THEN
        RAISE EXCEPTION 'not all of these are changed, copied or deleted rows that an attached table still has to bill: look again'
            USING ERRCODE = 'no_data_found';
    ELSIF EXISTS (SELECT FROM weir.escaped_rows e WHERE e.view = view AND e.what = 'renewed') THEN
        RAISE EXCEPTION 'one of these may be a renewed row: run SELECT weir.bill_escaped(%, ''renewed'') first', quote_literal(view)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    IF bill THEN
        IF (SELECT bool_and(u.amount IS NOT NULL) FROM weir.escaped_usage(view, ids) u) IS NOT TRUE THEN
            RAISE EXCEPTION 'only a sum or a count with a tenant and a value can be billed as a difference: use weir.bill_escaped'
                USING ERRCODE = 'feature_not_supported';
        END IF;
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions)
        SELECT d.tenant_key, d.meter, CASE d.aggregate WHEN 'sum' THEN d.amount ELSE sign(d.amount) END, d.at, d.dimensions
          FROM (SELECT u.tenant_key, u.meter, u.at, u.dimensions, u.aggregate, sum(u.amount) AS amount
                  FROM weir.escaped_usage(view, ids) u
                 GROUP BY 1, 2, 3, 4, 5) d,
               generate_series(1, CASE d.aggregate WHEN 'sum' THEN 1 ELSE abs(d.amount) END)
         WHERE d.amount <> 0;
    END IF;
    -- The audit finds changed and copied rows in the table, as they are now.
    INSERT INTO weir.past_windows AS p (source, meter, windows, rows, value, total, emitted, corrected)
    SELECT c.source, u.meter, 0, sum(u.rows), sum(round(u.value, least(scale(u.value), 20))), 0, 0, 0
      FROM weir.cursors c, weir.escaped_usage(view, ARRAY(
           SELECT e.id FROM weir.escaped_rows e
            WHERE e.view = view AND e.id = ANY (ids) AND e.what <> 'deleted' AND e.mark > '2'
              AND pg_visible_in_snapshot(e.mark, c.since) IS NOT TRUE)) u
     WHERE 'source_' || c.source = view AND u.tenant_key <> '' AND u.meter <> '' AND num_nulls(u.value, u.at) = 0
     GROUP BY 1, 2
        ON CONFLICT (source, meter) DO UPDATE SET rows = p.rows + excluded.rows, value = p.value + excluded.value;
    DELETE FROM weir.escaped_rows e WHERE e.view = view AND e.id = ANY (ids);
END
$function$;
REVOKE ALL ON ROUTINE weir.settle_escaped(text,bigint[],boolean) FROM PUBLIC;

-- Returns a tenant's rows of a meter that no pass has counted, in groups that keep what the aggregate needs. Rows that a
-- pass couldn't count either are left out.
--
-- THE FUNCTION MUST BE STABLE, like those that call it: cursors, rows and windows are then read under one snapshot.
CREATE OR REPLACE FUNCTION weir.uncounted_usage(tenant text, meter_name text, during tstzrange, aggregate text)
 RETURNS jsonb
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    present  pg_snapshot := pg_current_snapshot();
    query    text := $q$
        SELECT coalesce(jsonb_agg(g), '[]')
          FROM (SELECT min(at) AS at, max(at) AS last_at, dimensions, key, sum(value) AS value, sum(CASE WHEN value < 0 THEN -1 ELSE 1 END) AS count,
                       max(value) AS max, CASE $4 WHEN 'last' THEN (max(ARRAY[extract(epoch FROM at), value]))[2] ELSE min(value) END AS last
                  FROM (SELECT at, round(value, least(scale(value), 20)) AS value, CASE WHEN $4 NOT IN ('sum', 'count') THEN dimensions END AS dimensions,
                               CASE WHEN $4 IN ('unique', 'time_weighted') THEN key END COLLATE "C" AS key
                          FROM (SELECT value, at, dimensions, key FROM weir.%I WHERE (%s) AND tenant_key = $1 COLLATE "C" AND meter = $2 COLLATE "C" OFFSET 0) r
                         WHERE at <@ $3 AND abs(value) < 1e30 AND (key IS NULL OR octet_length(key) <= 255)
                           AND (dimensions IS NULL OR jsonb_typeof(dimensions) = 'object' AND octet_length(dimensions::text) <= 800)) r
                 GROUP BY CASE $4 WHEN 'time_weighted' THEN at ELSE date_bin('1 hour', at, '2000-01-01Z') END, dimensions, key) g$q$;
    source   record;
    recent   text;
    ids      xid8[];
    id       xid8;
    part     jsonb;
    groups   jsonb := '[]';
BEGIN
    FOR source IN SELECT CASE c.source WHEN 'usage' THEN 'usage' ELSE 'source_' || c.source END AS relation, c.snapshot, c.copied FROM weir.cursors c LOOP
        IF source.copied OR pg_snapshot_xmax(source.snapshot) > pg_snapshot_xmax(present) THEN
            RAISE EXCEPTION 'weir can''t tell which rows of weir.% are counted, since their transaction ids aren''t this server''s', source.relation
                USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'Run weir doctor.';
        END IF;
        -- The ids are written out, so that the planner finds their partitions. A transaction that still runs shows no rows, and
        -- may have millions that the index would lead to: it is then among the oldest.
        SELECT concat_ws(' OR ', 'false',
               (SELECT string_agg(format('xact >= %L AND xact < %L', lower(r), upper(r)), ' OR ')
                  FROM unnest(int8multirange(int8range(pg_snapshot_xmax(source.snapshot)::text::bigint, pg_snapshot_xmax(present)::text::bigint))
                              - (SELECT coalesce(range_agg(int8range(x::text::bigint, x::text::bigint, '[]')), '{}')
                                   FROM (SELECT x FROM pg_snapshot_xip(present) x WHERE x >= pg_snapshot_xmax(source.snapshot) LIMIT 3) oldest)) r),
               (SELECT format('xact = ANY (%L)', array_agg(x))
                  FROM (SELECT x FROM pg_snapshot_xip(source.snapshot) x WHERE pg_visible_in_snapshot(x, present)
                         UNION ALL
                        SELECT x FROM pg_current_xact_id_if_assigned() x WHERE x IS NOT NULL) ended
                HAVING count(*) > 0))
          INTO recent;
        CONTINUE WHEN recent = 'false';
        BEGIN
            EXECUTE format(query, source.relation, recent) INTO part USING tenant, meter_name, during, aggregate;
            groups := groups || part;
        EXCEPTION WHEN data_exception THEN -- an attached table's view fails for a row, whose transaction waits
            BEGIN
                EXECUTE format('SELECT ARRAY(SELECT DISTINCT xact FROM weir.%I WHERE %s)', source.relation, recent) INTO ids;
            EXCEPTION WHEN data_exception THEN -- its filter fails
                EXECUTE format('SELECT ARRAY(SELECT DISTINCT xact FROM (SELECT mark FROM weir.tallies WHERE view = $1) t (xact)
                                              WHERE %s)', recent) INTO ids USING source.relation;
            END;
            FOREACH id IN ARRAY ids LOOP
                BEGIN
                    EXECUTE format(query, source.relation, format('xact = %L', id)) INTO part USING tenant, meter_name, during, aggregate;
                    groups := groups || part;
                EXCEPTION WHEN data_exception THEN
                    NULL;
                END;
            END LOOP;
        END;
    END LOOP;
    RETURN groups;
END
$function$;

-- Says which rows of a view's tables aren't billed or may not be, and after a colon what to do. NULL if there are none.
-- If all new rows were deleted, no cursor moves to make that certain.
CREATE OR REPLACE FUNCTION weir.view_problem(view text)
 RETURNS TABLE(problem text, unwatched text)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = view_problem.view);
    counted pg_snapshot := weir.counted(view);
    fix     text := format('run SELECT weir.guard(%L)', view);
    replica text := (SELECT format('logical replication writes %s, so no trigger sees its changes, and rows may bring the publisher''s marks: '
                                   'count them at the publisher, or see docs/tables.md', srrelid::regclass)
                       FROM pg_subscription_rel WHERE srrelid = ANY (known.tables) OR srrelid IN (SELECT pg_partition_root(unnest(known.tables))) LIMIT 1);
    bare    record; -- a table without triggers
    stuck   text;
    timeout text := current_setting('lock_timeout');
BEGIN
    SELECT b.name, b.top, b.secured, pg_stat_get_tuples_updated(b.id) + pg_stat_get_tuples_deleted(b.id) > 0 AS written
      INTO bare
      FROM weir.tables_behind(view, known.mark) b
      LEFT JOIN (SELECT relation, count(*) AS n FROM weir.guards(view) WHERE job IN ('copied', 'deleted') AND enabled GROUP BY 1) g ON g.relation = b.id
     WHERE g.n IS DISTINCT FROM 2
       AND (b.top OR b.id = ANY (known.tables)) -- the next pass gives a new partition its triggers
     ORDER BY b.top DESC, written DESC, b.name
     LIMIT 1;
    BEGIN -- a health check doesn't wait for the application's migration
        PERFORM set_config('lock_timeout', '100ms', true);
        EXECUTE (SELECT coalesce(string_agg(format('(SELECT %L FROM %s WHERE %I = ''1'' AND (%s) LIMIT 1)', name, id, known.mark, coalesce(weir.final_of(view), 'true')), ' UNION ALL '), 'SELECT NULL')
                   FROM weir.tables_behind(view, known.mark) WHERE top AND known.guarded) INTO stuck;
        PERFORM set_config('lock_timeout', timeout, true);
    EXCEPTION WHEN insufficient_privilege OR lock_not_available THEN
        NULL;
    END;
    problem := coalesce(
        weir.hidden_rows(view, counted),
        (SELECT 'writes to its table aren''t billed (' || string_agg(format('%s %s', n, what), ', ' ORDER BY what)
                || '): see weir.escaped_rows, and bill or dismiss them as docs/tables.md shows'
           FROM (SELECT what, sum(CASE what WHEN 'lost' THEN (data ->> 'rows')::bigint ELSE 1 END) AS n
                   FROM weir.escaped_rows e
                  WHERE e.view = view_problem.view
                    AND e.id NOT IN (SELECT weir.harmless_notes(view_problem.view))
                    AND (certain OR CASE what WHEN 'deleted' THEN NOT pg_visible_in_snapshot(mark, counted) AND (noted_by = mark OR noted_at < now() - interval '5 seconds')
                                              ELSE pg_visible_in_snapshot(mark, counted) END)
                  GROUP BY what) e),
        stuck || CASE WHEN known.final IS NOT NULL THEN ' has rows that became final without weir''s trigger, and aren''t billed: ' || fix
                      ELSE format(' has rows whose %I is 1, but no condition makes them final: set it to DEFAULT to bill them, or else to ''0''', known.mark) END,
        CASE WHEN NOT known.guarded THEN ''
             WHEN replica IS NOT NULL THEN replica
             WHEN known.guarded AND bare.top THEN format('%s lacks weir''s triggers, so rows can escape unnoticed: %s', bare.name, fix)
             WHEN known.guarded AND bare.written THEN format('the partition %s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s', bare.name, fix)
             WHEN known.guarded IS NULL AND (SELECT sum(pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)) FROM unnest(known.tables) t) NOT IN (0, known.writes)
             THEN format('%s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s, or weir.unguard to accept that', bare.name, fix)
             ELSE '' END);
    unwatched := CASE
        WHEN bare.top AND bare.secured IS NOT NULL THEN format('rows of %s that row security hides from the view go unbilled and unnoticed: give the view''s owner BYPASSRLS, and %s', bare.secured, fix)
        WHEN bare.top THEN coalesce(replica, format('without weir''s triggers, rows of %s that are copied, changed or deleted early go unbilled and unnoticed: %s', bare.name, fix))
        WHEN NOT bare.top THEN format('%s is newer than weir''s triggers, so weir doesn''t check statements that name this partition: %s', bare.name, fix)
        ELSE coalesce((SELECT format('weir doesn''t check statements that name %s, the parent of its table: point the view at the parent, and %s', inhparent::regclass, fix)
                         FROM pg_inherits WHERE inhrelid = ANY (known.tables) AND inhparent <> ALL (known.tables) LIMIT 1), '') END;
    RETURN NEXT;
END
$function$;

-- Gives weir's triggers to the partitions that the application has added to a view's tables. A pass calls it just
-- before it commits, since writers of such a partition wait until then. A busy partition is left to the next pass.
CREATE OR REPLACE FUNCTION weir.watch_partitions(view text, mark name, tables regclass[])
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '20ms'
AS $function$
DECLARE
    began timestamptz := clock_timestamp();
    added regclass;
BEGIN
    FOR added IN SELECT oid FROM pg_class
                  WHERE oid = ANY (tables) AND relispartition AND pg_has_role(relowner, 'USAGE')
                    AND oid NOT IN (SELECT relation FROM weir.guards(view) WHERE NOT cloned) LOOP
        BEGIN
            PERFORM weir.watch_table(view, mark, added);
            SET LOCAL idle_in_transaction_session_timeout = '2s'; -- a frozen relay must not keep the lock
        EXCEPTION WHEN OTHERS THEN -- counting goes on, and weir.view_problem names the partition
            NULL;
        END;
        EXIT WHEN clock_timestamp() > began + interval '500 ms';
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.watch_partitions(text,name,regclass[]) FROM PUBLIC;

-- Creates the triggers that note a view's escaped rows on one table. A partition doesn't inherit them.
CREATE OR REPLACE FUNCTION weir.watch_table(view text, mark name, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    called name;
    part   text[];
BEGIN
    FOREACH part SLICE 1 IN ARRAY ARRAY[
        ['copied', 'AFTER INSERT', 'REFERENCING NEW TABLE new_rows'],
        ['changed', 'AFTER UPDATE', 'REFERENCING OLD TABLE old_rows NEW TABLE new_rows'],
        ['deleted', 'AFTER DELETE', 'REFERENCING OLD TABLE old_rows'],
        ['emptied', 'BEFORE TRUNCATE', '']] LOOP
        -- The names differ between tables, so that one can become a partition of another.
        called := format('weir_%s_%s', part[1], left(md5(view || relation::oid), 8));
        EXECUTE format('CREATE TRIGGER %I %s ON %s %s EXECUTE FUNCTION weir.note_escape(%L, %L)',
                       called, part[2], relation, part[3], view, mark);
        -- Also with session_replication_role = replica.
        EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER %I', relation, called);
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.watch_table(text,name,regclass) FROM PUBLIC;

-- Each decision to carry usage forward or to write it off. The actor of the standing policy is weir. A row without an
-- actor has the rest of a line's totals: what an earlier release or another database has decided, or, as a negative
-- amount, a write-off of usage that the line no longer lacks.
CREATE OR REPLACE VIEW weir.settlements AS
SELECT d.at, l.exporter, l.mode, l.customer, l.meter, l.invoice, l.period_start, l.period_end,
       d.carried, d.written_off, d.actor, d.reason
  FROM weir.invoice_lines l,
       LATERAL (WITH made AS (
                    SELECT *
                      FROM jsonb_to_recordset(l.decisions)
                           AS m (at timestamptz, carried numeric, written_off numeric, actor text, reason text))
                SELECT * FROM made
                 UNION ALL
                SELECT l.compared_at, l.carried - coalesce(sum(made.carried), 0),
                       CASE WHEN l.lacks = l.carried AND l.status <> 'not_compared' THEN 0 ELSE l.written_off END
                       - coalesce(sum(made.written_off), 0), NULL, NULL
                  FROM made) d
 WHERE (l.carries > 0 OR l.written_off <> 0 OR l.decisions IS NOT NULL)
   AND (d.carried <> 0 OR d.written_off <> 0);

CREATE OR REPLACE TRIGGER note_payer AFTER INSERT OR DELETE OR UPDATE ON weir.customers FOR EACH ROW EXECUTE FUNCTION weir.note_payer();

CREATE OR REPLACE TRIGGER note AFTER INSERT OR UPDATE ON weir.payers FOR EACH ROW EXECUTE FUNCTION weir.note_destination();
-- +goose StatementEnd
