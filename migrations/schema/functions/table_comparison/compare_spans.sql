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
