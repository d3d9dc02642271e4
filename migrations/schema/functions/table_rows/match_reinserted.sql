-- Lets new usage take the place of deleted rows of its tenant and time. A tenant's 100 are deleted, and then 250 are
-- inserted: 150 are owed in any case, and the table's setting reinserted decides about the other 100.
--
--   adds      they stay billed
--   replaces  they are taken back from the deleted row, so that a later change of the new row finds its own bill
--   not set   the same, and they wait for the setting
--
-- The same row with the same value is never billed again. A deletion counts from the start of its transaction, since
-- an ORM may insert first. An arrival without an xact still waits as late, and is billed here if it takes a place.
CREATE OR REPLACE FUNCTION weir.match_reinserted(m weir.followed_meters, arrivals weir.usage[])
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_hashjoin TO 'on'
 SET enable_nestloop TO 'off'
AS $function$
DECLARE
    choice   text := coalesce(m.mapping ->> 'reinserted', '');
    counters boolean := m.mapping ->> 'kind' = 'period_counters';
    keyed    boolean := weir.has_primary_key(m);
    noted    timestamptz := clock_timestamp();
    refunds  weir.reading[];
    released bigint[];
BEGIN
    DELETE FROM weir.deleted_rows d USING weir.row_notes n -- a data migration or a dismissed copy has taken their place
     WHERE d.at = ANY (ARRAY(SELECT DISTINCT at FROM unnest(arrivals))) AND (d.source, d.meter) = (m.source, m.meter)
       AND note IN ('moving', 'decided') AND (n.meter, n.key, n.row_at) = (d.meter, d.key, d.at) AND noted_at >= deleted_at;
    PERFORM weir.note_lost_rows(m, arrivals) WHERE NOT counters;
    PERFORM weir.note_truncated_rows(m, arrivals) WHERE weir.truncated_at(m) IS NOT NULL;
    WITH arrived AS (
        SELECT *, weir.row_time(m.mapping, key, at) AS row_at
          FROM unnest(arrivals) a
         WHERE NOT counters OR ( -- A counter must be new. If its key returns, weir.measure_counter_change deals with that.
               SELECT bool_or(inserted AND s.at = a.at AND noted_at >= inserted_at) AND NOT (keyed AND min(noted_at) < inserted_at)
                 FROM weir.row_shares s WHERE (s.key, s.meter) = (a.key, m.meter))
    ), gone AS (
        SELECT ctid AS place, d.*, (SELECT b FROM weir.billed_rows b WHERE (b.at, b.row_hash) = (d.at, weir.row_hash(m.meter, d.key))) AS b
          FROM weir.deleted_rows d
         WHERE at = ANY (ARRAY(SELECT DISTINCT row_at FROM arrived)) AND (source, meter) = (m.source, m.meter)
           AND (counters AND keyed AND (SELECT max(noted_at) FROM weir.row_shares s WHERE (s.key, s.meter) = (d.key, m.meter) AND inserted) >= deleted_at) IS NOT TRUE
    ), events AS (
        SELECT NULL::tid AS place, key, tenant_key, row_at, at, dimensions, inserted_at AS moment, value, true AS is_new,
               xact IS NULL AS waits, false AS unsure
          FROM arrived
         UNION ALL
        SELECT place, key, t.tenant_key, row_at, t.at, coalesce(g.dimensions, t.dimensions), deleted_at, coalesce(value, (b).value),
               false, false, g.tenant_key IS NULL
          FROM gone g
          JOIN (SELECT DISTINCT ON (tenant_key, row_at) tenant_key, row_at, at, dimensions FROM arrived ORDER BY 1, 2, 3 DESC) t
            ON (row_at, hashtext(m.meter || ' ' || t.tenant_key)) = (g.at, coalesce(hashtext(m.meter || ' ' || g.tenant_key), (b).tenant_hash))
         WHERE coalesce(g.tenant_key = t.tenant_key, true)
    ), histories AS (
        SELECT *, billed - coalesce(sum(value) FILTER (WHERE is_new AND NOT waits) OVER (same_key ORDER BY moment DESC), 0) AS billed_before,
               CASE WHEN is_remembered THEN abs(coalesce(billed, 0) + coalesce(sum(value) FILTER (WHERE waits) OVER same_key, 0)) END AS total,
               abs(coalesce(sum(value) FILTER (WHERE NOT is_new) OVER same_key, 0)) AS total_gone,
               max(moment) FILTER (WHERE is_new) OVER same_key AS last_new,
               max(moment) FILTER (WHERE NOT is_new) OVER same_key AS last_gone,
               max(moment) FILTER (WHERE is_new) OVER same_value >= min(moment) FILTER (WHERE NOT is_new) OVER same_value AS repeats,
               bool_or(key IS NULL) OVER (PARTITION BY tenant_key, row_at) AS truncated
          FROM (SELECT *, weir.billed_before(m.meter, CASE WHEN keyed THEN key ELSE key || ' ' || tenant_key END, row_at) AS billed,
                       NOT counters AND row_at >= (SELECT complete_from FROM weir.billed_rows_cursor) AS is_remembered
                  FROM events OFFSET 0) e
        WINDOW same_key AS (PARTITION BY tenant_key, row_at, key), same_value AS (PARTITION BY tenant_key, row_at, key, value)
    ), steps AS (
        SELECT place, key, tenant_key, row_at, at, dimensions, is_new, waits, last_new, moment AS deleted_at, sign(value) AS sign,
               abs(CASE WHEN unsure THEN weir.clamp(coalesce(billed_before, 0), 0, value) ELSE value END) AS amount,
               CASE WHEN weir.is_identity(m, row_at) AND bool_or(repeats AND coalesce(total > abs(value), true))
                                                         OVER (PARTITION BY tenant_key, row_at, key) THEN key END AS same_row,
               CASE WHEN NOT is_new AND total <= total_gone AND moment = last_gone AND last_new >= moment -- no row takes its own place
                     AND row_at >= m.began -- an earlier one may have been there unbilled
                     AND NOT bool_or(is_new AND coalesce(total > total_gone, true)) OVER (PARTITION BY tenant_key, row_at, moment)
                    THEN last_new + interval '1 us' ELSE moment END AS moment,
               bool_or(is_new) OVER (PARTITION BY tenant_key, row_at, dimensions) AS has_new_dimensions
          FROM histories -- A row that was there before has only changed, or has returned after a TRUNCATE.
         WHERE (is_new AND NOT waits AND keyed AND billed_before <> 0 AND last_gone IS NULL
                AND CASE WHEN truncated THEN weir.is_identity(m, row_at) ELSE choice <> 'replaces' END) IS NOT TRUE
    ), matched AS ( -- All that is new takes a place, but for the most that has ever exceeded what had gone by then.
        SELECT *, coalesce(sum(amount) FILTER (WHERE is_new) OVER alike, 0) - greatest(0, max(excess) OVER alike) AS replacing,
               sum(amount) FILTER (WHERE NOT is_new) OVER (alike ORDER BY last_new IS NULL, NOT has_new_dimensions, moment, place) - amount AS ahead
          FROM (SELECT *, sum(CASE WHEN is_new THEN amount ELSE -amount END) OVER (PARTITION BY tenant_key, row_at, sign, same_row ORDER BY moment) AS excess
                  FROM steps) s
        WINDOW alike AS (PARTITION BY tenant_key, row_at, sign, same_row)
    ), replaced AS MATERIALIZED (
        SELECT *, sign * least(replacing - ahead, amount) AS taken
          FROM matched WHERE NOT is_new AND replacing > ahead AND amount > 0 AND (choice <> 'adds' OR same_row IS NOT NULL)
    ), removed AS (
        DELETE FROM weir.deleted_rows WHERE ctid = ANY (ARRAY(SELECT place FROM replaced))
    ), kept AS (
        INSERT INTO weir.deleted_rows
        SELECT row_at, deleted_at, m.source, m.meter, key, tenant_key, dimensions, sign * amount - taken
          FROM replaced WHERE abs(taken) < amount OR key IS NULL
    ), listed AS (
        INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
        SELECT m.source, m.meter, key, at, min(tenant_key), min(dimensions::text)::jsonb, sum(taken), noted
          FROM replaced WHERE same_row IS NOT NULL GROUP BY key, at
    ), asked AS ( -- under a key of its own, which no change of a row waits for; and early enough for a flush to report it
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
        SELECT m.source, m.meter, 'reinserted', to_jsonb(r) || jsonb_build_object('row', t.key), (SELECT min(inserted_at) FROM arrived)
          FROM replaced t, weir.difference_readings(m, m.source || ':~', t.at, t.tenant_key, t.dimensions, taken) r
         WHERE same_row IS NULL AND choice = ''
    )
    SELECT ARRAY(SELECT r FROM replaced t, weir.difference_readings(m, coalesce(t.key, m.source || ':~'), t.at, t.tenant_key, t.dimensions, -taken) r),
           ARRAY(SELECT id FROM weir.waiting_usage
                  WHERE (source, meter, reason) = (m.source, m.meter, 'late') AND was IS NULL
                    AND (usage ->> 'key', noted_at) IN (SELECT key, deleted_at FROM matched WHERE waits AND replacing > 0))
      INTO refunds, released;
    PERFORM weir.record_changes(m.source, NULL, refunds, noted, 'approved');
    PERFORM weir.settle_rows(released, true) WHERE released <> '{}' OR refunds <> '{}'; -- notes that this usage is no arrival
END
$function$;
