ALTER TABLE weir.usage_memory ADD COLUMN IF NOT EXISTS unnamed_until timestamptz NOT NULL DEFAULT '-infinity';

-- weir:after-objects

-- Remember the names that were imported so far, in their normal form. This takes one step in the index for each name.
WITH RECURSIVE files (source, at) AS (
    SELECT 'import/' COLLATE "C", NULL::timestamptz
     UNION ALL
    SELECT e.source, e.at
      FROM files f
     CROSS JOIN LATERAL (SELECT source, at FROM weir.usage_events WHERE source > f.source AND source < 'import0' ORDER BY source, event_id LIMIT 1) e
)
INSERT INTO weir.usage_events (source, event_id, content, at)
SELECT 'import/' || regexp_replace(lower(substr(source, length('import/') + 1)),
                                   '(.)(\.(csv|tsv|tab|psv|txt|json|jsonl|ndjson|gz|gzip|zst|zstd|bz2|xz|lz4|zip))+$', '\1'),
       'span unknown', 0, least(at, now()) + interval '9600 hours'
  FROM files
 WHERE at IS NOT NULL
    ON CONFLICT DO NOTHING;

UPDATE weir.usage_memory SET unnamed_until = now() WHERE since > '-infinity' OR EXISTS (SELECT FROM weir.usage_events);

-- Whoever can record events can import them.
DO $$
DECLARE
    statement text;
BEGIN
    FOR statement IN
        SELECT format('GRANT EXECUTE ON FUNCTION weir.imported_events, weir.import_events, weir.event_contents, weir.equal_usage TO %s', a.grantee::regrole)
          FROM pg_proc p, aclexplode(p.proacl) a
         WHERE p.oid = 'weir.record_events'::regproc AND a.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE statement;
    END LOOP;
END
$$;
