-- A part of fold.sql: keeps the usage that can't go into a window, since its meter is unknown or its window unwritable.
astray AS MATERIALIZED (
    SELECT tenant_key, meter, greatest(from_at, since) AS from_at, dimensions, key, least(to_at, until) AS to_at,
           rows, value, count, max, last, last_at, NULL::timestamptz AS lags_since
      FROM with_settings
     WHERE aggregate IS NULL
     UNION ALL
    SELECT tenant_key, meter, piece_from, piece_dimensions, key, piece_to, rows, value, count, max, last, last_at,
           CASE WHEN NOT :aside THEN least(taken.lags_since, now() + early_every) END -- A wait for a person is no lag.
      FROM unwritable
      LEFT JOIN (SELECT tenant_key, meter, min(lags_since) AS lags_since FROM taken_strays WHERE :strays GROUP BY 1, 2) taken
     USING (tenant_key, meter)
), padding AS ( -- Usage of a locked stray gets a row beside it: with blanks after its dimensions, which as JSON are the same.
    SELECT repeat(' ', coalesce(max(length(dimensions) - length(rtrim(dimensions))) + 1, 0)) AS blanks
      FROM weir.strays stray
     WHERE :locks AND source = :source
       AND (meter, tenant_key) IN (SELECT meter, tenant_key FROM with_settings)
       AND NOT EXISTS (SELECT FROM taken_strays WHERE place = stray.ctid)
       AND NOT EXISTS (SELECT FROM weir.strays WHERE ctid = stray.ctid FOR UPDATE SKIP LOCKED OFFSET 0)
), written_strays AS (
    INSERT INTO weir.strays AS stray (source, tenant_key, meter, from_at, dimensions, key, to_at, rows, value, count, max, last, last_at,
                                      lags_since)
    SELECT :source, tenant_key, meter, from_at, dimensions::text || (SELECT blanks FROM padding), key, min(to_at),
           sum(rows), sum(value), coalesce(sum(count), 0), coalesce(max(max), 0), coalesce((max(last))[3], 0), max(last_at),
           min(lags_since)
      FROM astray
     GROUP BY tenant_key, meter, from_at, dimensions::text, key
        ON CONFLICT (source, meter, tenant_key, from_at, dimensions, key) DO UPDATE
       SET rows = stray.rows + excluded.rows,
           value = stray.value + excluded.value,
           count = stray.count + excluded.count,
           max = greatest(stray.max, excluded.max),
           last = CASE WHEN excluded.last_at >= stray.last_at THEN excluded.last ELSE stray.last END,
           last_at = greatest(stray.last_at, excluded.last_at),
           lags_since = least(stray.lags_since, excluded.lags_since)
 RETURNING 1
)
