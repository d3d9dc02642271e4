-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.customers ADD COLUMN IF NOT EXISTS paying boolean;

ALTER TABLE weir.customers ADD COLUMN IF NOT EXISTS meters text[];

ALTER TABLE weir.customers ADD COLUMN IF NOT EXISTS mirrored boolean;

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS free numeric;

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS xact xid8;

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS last numeric[];

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS marks jsonb;

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS torn_at timestamp with time zone;

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS undivided boolean;
-- +goose StatementEnd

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
                      SELECT * FROM weir.payer(w.tenant_key, r.exporter, w.meter, coalesce(w.first_at, w.from_at))
                       WHERE EXISTS (SELECT FROM weir.payers)
                      OFFSET 0) y ON true) s ON true
        OFFSET 0) n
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

-- The usage that some notes of an attached table stand for. A changed row appears twice: as it is, and negated as it
-- was counted. amount is NULL unless the row is a valid one of a sum or a count. A view of several tables yields nothing.
CREATE OR REPLACE FUNCTION weir.escaped_usage(view text, ids bigint[])
 RETURNS TABLE(tenant_key text, meter text, at timestamp with time zone, dimensions jsonb, aggregate text, amount numeric)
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
                                           WHEN m.aggregate = ''count'' THEN CASE WHEN v.value < 0 THEN -1 WHEN v.value >= 0 THEN 1 END END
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

-- Keeps the history of weir.customers in weir.payers, once a row of the lane has said more than a customer.
CREATE OR REPLACE FUNCTION weir.note_payer()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    bare weir.customers;
BEGIN
    IF TG_RELID <> 'weir.customers'::regclass THEN
        RAISE EXCEPTION 'weir.note_payer() belongs to weir.customers alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF (TG_OP = 'DELETE' OR NEW.customer IS NOT NULL AND num_nonnulls(NEW.paying, NEW.meters, NEW.mirrored) = 0)
       AND NOT EXISTS (SELECT FROM weir.payers WHERE exporter IN (OLD.exporter, NEW.exporter)) THEN
        RETURN NULL;
    END IF;
    bare.tenant_key := coalesce(OLD.tenant_key, NEW.tenant_key);
    bare.exporter := coalesce(OLD.exporter, NEW.exporter);
    IF TG_OP <> 'INSERT' THEN
        PERFORM weir.add_payer(OLD, true, true); -- the row may be older than the history
        IF (OLD.tenant_key, OLD.exporter) IS DISTINCT FROM (NEW.tenant_key, NEW.exporter) THEN
            PERFORM weir.add_payer(bare, false, false);
        END IF;
    ELSIF EXISTS (SELECT FROM weir.periods WHERE customer = NEW.tenant_key AND exporter = NEW.exporter AND item <> '')
      AND NOT EXISTS (SELECT FROM weir.payers -- deleted and inserted again
                       WHERE (tenant_key, exporter) = (NEW.tenant_key, NEW.exporter) AND noted_at >= now()) THEN
        bare.customer := NEW.tenant_key; -- the tenant has been its own customer
        PERFORM weir.add_payer(bare, true, true)
          WHERE EXISTS (SELECT FROM weir.meters WHERE exporter = NEW.exporter AND NOT needs_customer);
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
    DELETE FROM weir.escaped_rows e WHERE e.view = view AND e.id = ANY (ids);
END
$function$;
REVOKE ALL ON ROUTINE weir.settle_escaped(text,bigint[],boolean) FROM PUBLIC;

CREATE OR REPLACE TRIGGER note_payer AFTER INSERT OR DELETE OR UPDATE ON weir.customers FOR EACH ROW EXECUTE FUNCTION weir.note_payer();

CREATE OR REPLACE TRIGGER note AFTER INSERT OR UPDATE ON weir.payers FOR EACH ROW EXECUTE FUNCTION weir.note_destination();
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
DROP TRIGGER IF EXISTS note ON weir.payers;

DROP TRIGGER IF EXISTS note_payer ON weir.customers;

DROP ROUTINE IF EXISTS weir.settle_escaped(text,bigint[],boolean);

DROP ROUTINE IF EXISTS weir.owed_again(text);

DROP ROUTINE IF EXISTS weir.note_payer();

CREATE OR REPLACE FUNCTION weir.note_destination()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_RELID NOT IN ('weir.customers'::regclass, 'weir.meters'::regclass) THEN
        RAISE EXCEPTION 'weir.note_destination() belongs to weir.customers and weir.meters alone' USING ERRCODE = 'insufficient_privilege';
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

DROP ROUTINE IF EXISTS weir.escaped_usage(text,bigint[]);

DROP ROUTINE IF EXISTS weir.complete_payers(text);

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
               CASE WHEN NOT s.needs_customer OR s.customer IS NOT NULL THEN
               jsonb_build_object(CASE WHEN s.shadow THEN 'shadow' ELSE 'lane' END, s.exporter, 'account', s.account, 'mode', s.mode, 'customer', coalesce(s.customer, w.tenant_key))
               || CASE WHEN s.payload ? 'feature' THEN '{}' ELSE jsonb_build_object('meter', w.meter) END || s.payload
               WHEN s.shadow THEN jsonb_build_object('shadow', s.exporter) END AS configured
          FROM (SELECT) one
          LEFT JOIN LATERAL (
               SELECT r.*, m.mode, (m.cutover).at IS NOT NULL AND (m.cutover).route IS NULL AS shadow,
                      (SELECT c.customer FROM weir.customers c WHERE c.tenant_key = w.tenant_key AND c.exporter = r.exporter) AS customer
                 FROM (SELECT m.*, CASE WHEN EXISTS (SELECT FROM weir.cutovers) THEN weir.cutover(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at)) END AS cutover
                         FROM weir.meters m
                        WHERE m.meter = w.meter AND m.valid_from <= w.from_at
                        ORDER BY m.valid_from DESC
                        LIMIT 1) m,
                      LATERAL (SELECT CASE WHEN (m.cutover).route ->> 'lane' <> m.exporter THEN (m.cutover).route END AS other) o,
                      LATERAL (SELECT coalesce(other ->> 'lane', m.exporter) AS exporter, coalesce(other ->> 'account', m.account) AS account,
                                      coalesce(other ->> 'mapping_version', m.mapping_version) AS mapping_version, coalesce(other -> 'payload', m.payload) AS payload,
                                      coalesce((other ->> 'needs_customer')::boolean, m.needs_customer) AS needs_customer) r) s ON true
        OFFSET 0) n
$function$;

DROP ROUTINE IF EXISTS weir.add_payer(weir.customers,boolean,boolean);
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_torn_idx;

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_free_idx;

-- +goose StatementBegin
ALTER TABLE weir.windows DROP COLUMN IF EXISTS undivided;

ALTER TABLE weir.windows DROP COLUMN IF EXISTS torn_at;

ALTER TABLE weir.windows DROP COLUMN IF EXISTS marks;

ALTER TABLE weir.windows DROP COLUMN IF EXISTS last;

ALTER TABLE weir.windows DROP COLUMN IF EXISTS xact;

ALTER TABLE weir.windows DROP COLUMN IF EXISTS free;

ALTER TABLE weir.customers DROP COLUMN IF EXISTS mirrored;

ALTER TABLE weir.customers DROP COLUMN IF EXISTS meters;

ALTER TABLE weir.customers DROP COLUMN IF EXISTS paying;
-- +goose StatementEnd
