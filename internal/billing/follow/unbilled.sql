-- Reads why usage of followed tables isn't billed: a row for each table, reason, cause, meter and tenant.
-- $1 has the settings. Of each table, reason and meter, $2 rows are read; the others are only counted.
-- It follows overdueSQL and describedSQL, which define "kinds" and "described".
, days AS ( -- Who pays is looked up for the first and last row of each tenant's day, since that is expensive.
    SELECT tenant, meter, date_bin('1 day', at, '2000-01-01Z') AS day, min(at) AS first_at, max(at) AS last_at
      FROM described
     WHERE tenant <> '' AND at IS NOT NULL AND EXISTS (SELECT FROM weir.payers)
     GROUP BY 1, 2, 3
), free_days AS MATERIALIZED (
    SELECT d.tenant, d.meter, d.day
      FROM days d,
           LATERAL (SELECT exporter FROM weir.meters m WHERE m.meter = d.meter ORDER BY valid_from DESC LIMIT 1) lane
     WHERE (weir.payer(d.tenant, lane.exporter, d.meter, d.first_at)).standing = 'free'
       AND (d.first_at = d.last_at OR (weir.payer(d.tenant, lane.exporter, d.meter, d.last_at)).standing = 'free')
), judged AS (
    SELECT *, at IS NOT NULL AND (tenant, meter, date_bin('1 day', at, '2000-01-01Z')) IN (TABLE free_days) AS free
      FROM described
), parts AS (
    SELECT source, reason, cause, meter, tenant, free, sum(amount) AS amount, count(*) AS rows, min(noted_at) AS since,
           CASE WHEN row_number() OVER (PARTITION BY source, reason, cause ORDER BY free, min(id)) = 1 -- a payer's, if any
                THEN min(id) END AS example
      FROM judged
     GROUP BY source, reason, cause, meter, tenant, free, sign(amount)
), tables AS (
    SELECT m.*, weir.is_followed(m) AS followed,
           unread IS NOT NULL AND (source, 'unreadable', meter) IN (SELECT source, reason, meter FROM kinds) AS held_back,
           (SELECT c.oid
              FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace, parse_ident(mapping ->> 'table') name
             WHERE nspname = name[1]::name AND relname = name[2]::name) AS present
      FROM weir.followed_meters m
), lost_columns AS ( -- that the settings name
    SELECT source, meter, string_agg(key || coalesce(', renamed to ' || renamed.attname, ''), '; ' ORDER BY key) AS names
      FROM tables
     CROSS JOIN jsonb_each(columns)
      LEFT JOIN LATERAL (SELECT attname FROM pg_attribute
                          WHERE attrelid = present AND present = relation AND to_jsonb(attnum) = value AND NOT attisdropped
                          LIMIT 1) renamed ON true
     WHERE present IS NOT NULL AND (SELECT attnum FROM pg_attribute WHERE attrelid = present AND attname = key::name) IS NULL
     GROUP BY source, meter
)
SELECT p.source, p.reason, CASE WHEN l.names IS NULL THEN p.cause ELSE 'column_gone' END AS cause, p.meter, p.tenant,
       coalesce(trim_scale(p.amount)::text, '') AS amount, p.rows, p.since,
       coalesce(l.names, e.error, '') AS detail, coalesce(e.key, '') AS example, e.noted_at AS example_at, p.free
  FROM parts p
  LEFT JOIN lost_columns l ON (l.source, l.meter, 'unreadable') = (p.source, p.meter, p.reason)
  LEFT JOIN LATERAL (
       -- Like weir.follow_table, it shows no text of a key but an id: that may be an address or a secret.
       SELECT usage ->> 'error' AS error, noted_at,
              CASE WHEN starts_with(k.key, source || ':') THEN k.key
                   ELSE (SELECT source || ':' || string_agg(coalesce(data, was) ->> attname::text, ':'
                                                            ORDER BY array_position(indkey, attnum))
                           FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
                          WHERE indrelid = (w.columns ->> '')::oid AND indisprimary
                            AND (attname = 'id' OR atttypid = ANY ('{int2,int4,int8,uuid}'::regtype[]))) END AS key
         FROM weir.waiting_usage w, coalesce(usage ->> 'row', usage ->> 'key', was ->> 'key') k (key)
        WHERE w.id = p.example
        LIMIT 1) e ON true
 UNION ALL
SELECT source, reason, 'not_read', meter, '', '', rows - $2, NULL, '', '', NULL, false FROM kinds WHERE rows > $2
 UNION ALL
SELECT source, 'unrecorded',
       CASE WHEN followed AND held_back THEN 'held_back'
            WHEN followed AND failed_row IS NOT NULL THEN 'read_failed'
            WHEN followed THEN 'rows_unread'
            WHEN present IS NULL THEN 'table_gone'
            WHEN triggers.states && '{D,R}' THEN 'triggers_disabled'
            WHEN triggers.states && '{O}' THEN 'triggers_were_disabled'
            ELSE 'triggers_missing' END,
       meter, '', '', 0, NULL,
       concat(mapping ->> 'table', CASE WHEN followed AND failed_row <> '' THEN format(' (see the row `%s`)', failed_row) END),
       '', NULL, false
  FROM tables, LATERAL (SELECT array_agg(tgenabled::text) AS states
                          FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
                         WHERE proname = ('table_' || source)::name AND pronamespace = 'weir'::regnamespace) triggers
 WHERE NOT followed OR held_back OR failed_row IS NOT NULL
    OR unread IS NOT NULL AND (trusted_at > now() - interval '1 hour') IS NOT TRUE -- a backfill gets an hour
 UNION ALL
SELECT key, 'unrecorded', 'not_applied', name, '', '', 0, NULL, format('usage.tables.%s.meters.%s', key, name), '', NULL, false
  FROM jsonb_each($1::text::jsonb -> 'tables'), jsonb_object_keys(value) name
 WHERE (key, name) NOT IN (SELECT source, meter FROM weir.followed_meters)
 ORDER BY 1, 2, 3, 4, 5
