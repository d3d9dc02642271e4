-- Returns the rows of weir.waiting_usage that a flush has to cover, once for each tenant whose bill they change: the one
-- that gains usage, and those that lose it. Unless all_tenants is set, it returns only those from before an open request
-- of that tenant. waiting_for is one of:
--
--   relay   a relay will bill it, or leave it to a person. The tenant is '' if the row may well change nothing for
--           any of them: its tenant isn't looked up yet, or it is billed in advance
--   person  it waits for approval, or behind a row that somebody must deal with. Free usage is left out
CREATE OR REPLACE FUNCTION weir.waiting_changes(waiting_for text, all_tenants boolean)
 RETURNS TABLE(id bigint, tenant_key text, noted_at timestamp with time zone)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    measured CONSTANT text[] := '{posted,pending,approved}';
    asked    jsonb; -- when each tenant last asked for a flush
    wanted   text[] := CASE waiting_for WHEN 'relay' THEN '{late,locked,invalid,posted,pending,approved}'
                                        ELSE '{old,lowered,loaded,reinserted,untraced,reset,level,pending,approved,forgotten,max_value}' END;
BEGIN
    SELECT jsonb_object_agg(tenant_key, asked_at) || jsonb_build_object('', max(asked_at)) INTO asked
      FROM (SELECT tenant_key, max(asked_at) AS asked_at
              FROM weir.flushes WHERE done_at IS NULL AND edge IS NULL GROUP BY tenant_key) f;
    IF asked IS NULL AND NOT all_tenants THEN
        RETURN;
    END IF;
    RETURN QUERY
    WITH changes AS NOT MATERIALIZED (
        SELECT *
          FROM weir.waiting_usage w
         WHERE reason = ANY (wanted)
           AND (reason <> 'invalid' OR data IS NOT NULL AND NOT usage ? 'asked')
           AND (reason IN ('forgotten', 'max_value') OR ((source, meter) IN (SELECT source, meter FROM weir.followed_meters)) IS TRUE)
           AND CASE WHEN reason = ANY (measured) THEN (waiting_for = 'person') = ( -- weir.measure_changes passes it over
                    ((source, meter) IN (SELECT source, meter FROM weir.followed_meters WHERE unread IS NOT NULL))
                    OR EXISTS (SELECT FROM weir.waiting_usage e
                                WHERE e.columns IS NOT NULL AND (e.source, e.meter) = (w.source, w.meter)
                                  AND e.noted_at < w.noted_at AND e.reason = 'unreadable')
                    OR EXISTS (SELECT FROM weir.waiting_usage e
                                WHERE e.usage ->> 'key' = w.was -> 0 ->> 'key' COLLATE "C" AND e.meter = w.meter
                                  AND (e.noted_at < w.noted_at AND e.reason <> ALL (measured || '{late,locked,moving}')) IS TRUE
                               OFFSET 0))
               ELSE true END
    ), tenants AS (
        SELECT c.id, c.meter, c.reason, c.noted_at, coalesce(c.usage -> 'at', c.was -> 0 -> 'at') #>> '{}' AS at, t.tenant_key
          FROM changes c, LATERAL (
               SELECT CASE WHEN c.reason = 'invalid' OR c.columns IS NOT NULL THEN '' ELSE c.usage ->> 'tenant_key' END
                UNION ALL
               SELECT coalesce(c.was -> 0, c.was -> 'old') ->> 'tenant_key' WHERE c.columns IS NULL
                UNION ALL
               SELECT piece ->> 'tenant_key'
                 FROM weir.spans s, jsonb_array_elements(nullif(s.pieces, 'null')) piece
                WHERE c.usage ->> 'kind' = 'span' AND (s.meter, s.key) = (c.meter, c.usage ->> 'key')) t (tenant_key)
         UNION ALL
        -- A row may have been billed to its parent's earlier tenant. A backfill of millions must not stall a pass.
        SELECT c.id, c.meter, c.reason, c.noted_at, c.was -> 0 ->> 'at', s.tenant_key
          FROM (SELECT * FROM changes WHERE jsonb_typeof(was) = 'array' LIMIT 10000) c, LATERAL (
               SELECT tenant_key FROM weir.row_shares s WHERE (s.key, s.meter) = (c.was -> 0 ->> 'key', c.meter) OFFSET 0) s
         UNION ALL -- a new row may replace this one
        SELECT NULL, meter, 'deleted', deleted_at, NULL, tenant_key FROM weir.deleted_rows
         WHERE waiting_for = 'relay' AND meter IN (SELECT meter FROM weir.followed_meters) AND deleted_at > (SELECT caught_up_at FROM weir.billed_rows_cursor)
    ), days AS MATERIALIZED ( -- As in weir queue, who pays is looked up for the first and last row of each tenant's day.
        SELECT tenant_key, meter, min(moment) AS first_at, max(moment) AS last_at,
               array_agg(id) AS ids, array_agg(reason) AS reasons, array_agg(noted_at) AS times
          FROM (SELECT *, coalesce(at::timestamptz, noted_at) AS moment FROM tenants) t
         WHERE tenant_key IS NOT NULL AND (all_tenants OR noted_at <= (asked ->> tenant_key)::timestamptz)
         GROUP BY tenant_key, meter, date_bin('1 day', moment, '2000-01-01Z')
    )
    SELECT DISTINCT c.id, CASE c.reason WHEN 'posted' THEN '' ELSE d.tenant_key END COLLATE "default", c.noted_at
      FROM (SELECT * FROM days d
             WHERE waiting_for = 'relay' OR NOT EXISTS (
                   SELECT FROM (SELECT exporter FROM weir.meters m WHERE m.meter = d.meter ORDER BY valid_from DESC LIMIT 1) lane
                    WHERE (weir.payer(d.tenant_key, lane.exporter, d.meter, d.first_at)).standing = 'free'
                      AND (weir.payer(d.tenant_key, lane.exporter, d.meter, d.last_at)).standing = 'free')
            OFFSET 0) d,
           unnest(d.ids, d.reasons, d.times) c (id, reason, noted_at);
END
$function$;
