-- +goose Up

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

-- weir doesn't know from which files the events with an id came that were recorded before unnamed_until.
ALTER TABLE weir.usage_memory ADD COLUMN unnamed_until timestamptz NOT NULL DEFAULT '-infinity';
UPDATE weir.usage_memory SET unnamed_until = now() WHERE since > '-infinity' OR EXISTS (SELECT FROM weir.usage_events);

-- +goose StatementBegin
-- Returns what weir remembers of the files whose name has one of the normal forms in names, by kind:
--
--   line       an event without an id of its own. Its event_id begins with the number of its import, or is 'line N'
--   marker     an event whose id is one of markers, such as NULL: a line of any file may have been recorded under it.
--              Its name is a time by which it had happened, in microseconds since 1970
--   forgotten  weir.usage_memory.since, in such microseconds, as content
--   unnamed    weir.usage_memory.unnamed_until, likewise
--
-- It also returns the imports of all names. Their event_id is 'span CLASS FROM TO COUNT SUM': the times, the number
-- and a checksum of their lines of the class 'ids' or 'lines' (without ids). Release df61312 left 'span unknown'.
--
--   kept       weir remembers the import's events
--   lapsed     it may have forgotten them, but their rows are in weir.usage
--   removed    those may be gone too
CREATE FUNCTION weir.imported_events(names text[], markers text[]) RETURNS TABLE (kind text, name text, event_id text, content bigint)
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
WITH RECURSIVE files (source) AS ( -- one step in the index for each name
    SELECT min(source) FROM weir.usage_events WHERE source >= 'import/' AND source < 'import0'
     UNION ALL
    SELECT (SELECT min(source) FROM weir.usage_events WHERE source > f.source AND source < 'import0') FROM files f WHERE f.source IS NOT NULL
)
SELECT 'line', f.name, e.event_id, e.content
  FROM (SELECT source, regexp_replace(lower(substr(source, length('import/') + 1)),
                                      '(.)(\.(csv|tsv|tab|psv|txt|json|jsonl|ndjson|gz|gzip|zst|zstd|bz2|xz|lz4|zip))+$', '\1') AS name
          FROM files) f
 CROSS JOIN LATERAL (SELECT event_id, content FROM weir.usage_events WHERE source = f.source AND NOT starts_with(event_id, 'span ') OFFSET 0) e
 WHERE f.name = ANY (names)
 UNION ALL
SELECT CASE WHEN e.at >= (SELECT since FROM weir.usage_memory) + interval '9600 hours' THEN 'kept'
            WHEN (SELECT true FROM weir.usage WHERE xact = e.content::text::xid8 LIMIT 1) THEN 'lapsed'
            ELSE 'removed' END,
       substr(f.source, length('import/') + 1), e.event_id, 0
  FROM files f
 CROSS JOIN LATERAL (SELECT * FROM weir.usage_events WHERE source = f.source AND event_id > 'span ' AND event_id < 'span!' OFFSET 0) e
 UNION ALL
SELECT 'marker', (extract(epoch FROM at) * 1e6)::bigint::text, event_id, content
  FROM weir.usage_events
 WHERE source = ANY (markers || ''::text) AND event_id = ANY (markers)
 UNION ALL
SELECT t.kind, '', '', (extract(epoch FROM t.at) * 1e6)::bigint
  FROM weir.usage_memory m, LATERAL (VALUES ('forgotten', m.since), ('unnamed', m.unnamed_until)) t (kind, at)
 WHERE isfinite(t.at)
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Returns the content that is recorded under each id, or NULL. An id without a source may be recorded with one of nulls
-- as its source.
CREATE FUNCTION weir.event_contents(sources text[], ids text[], nulls text[]) RETURNS bigint[]
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
SELECT array_agg(coalesce((SELECT content FROM weir.usage_events WHERE source = g.source AND event_id = g.id),
                          (SELECT content FROM weir.usage_events WHERE g.source = '' AND source = ANY (nulls) AND event_id = g.id LIMIT 1))
                 ORDER BY g.n)
  FROM unnest(sources, ids) WITH ORDINALITY g (source, id, n)
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Counts the rows of weir.usage that have one of contents, and happened between earliest and latest. Of those that
-- happened outside of named, it counts only the rows whose id or file weir may not know.
CREATE FUNCTION weir.equal_usage(contents bigint[], earliest timestamptz, latest timestamptz, named tstzrange)
RETURNS TABLE (content bigint, copies bigint)
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_nestloop = off SET jit = off AS $$
SELECT u.content, count(*)
  FROM (SELECT hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0) AS content
          FROM weir.usage
         WHERE at BETWEEN earliest AND latest
           AND (at <@ named OR inserted_at < (SELECT greatest(since, unnamed_until) FROM weir.usage_memory))) u
 WHERE u.content IN (SELECT unnest(contents))
 GROUP BY u.content
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Records a batch of the file with a name, given as one array for each column. It returns the events that it didn't
-- record, by their place from 1, with the reasons of weir.record_events().
--
-- With backfill, a person says that events which are too old to be recognised are new.
--
-- run is the number of this import, or NULL if the batch has only events with ids of their own. seen is the highest
-- event_id of the name that the caller has compared the file with. It is the fence: of two imports that have seen the
-- same, only the first to write goes on. spans are the event_ids that note the times of the file. Their content is the
-- transaction of the first batch, by which its rows are found.
CREATE FUNCTION weir.import_events(name text, run text, seen text, spans text[], backfill boolean, sources text[], ids text[],
                                   tenants text[], meters text[], amounts numeric[], times timestamptz[], dimension_sets jsonb[], keys text[])
RETURNS TABLE (n integer, reason text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
#variable_conflict use_column
DECLARE
    own      CONSTANT text := 'import/' || name;
    outlasts CONSTANT interval := '9600 hours'; -- how much longer a name is remembered than its events
    complete timestamptz;
    stored   boolean := false;
    highest  text COLLATE "C";
    places   integer[]; -- of the events that aren't recorded
    contents bigint[];
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'weir.import_events: the isolation level must be read committed';
    END IF;
    SELECT since INTO STRICT complete FROM weir.usage_memory;

    IF run IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended('weir.' || own, 0));
        SELECT max(event_id) INTO highest FROM weir.usage_events WHERE source = own AND event_id < ':';
        IF highest > seen AND NOT starts_with(highest, run) THEN
            RAISE EXCEPTION 'another import of % has recorded events meanwhile: wait until it has ended, and import again', to_json(name)
                USING ERRCODE = 'object_in_use';
        END IF;
    END IF;

    INSERT INTO weir.usage_events (source, event_id, content, at)
    SELECT own, unnest(spans), pg_current_xact_id()::text::bigint, now() + outlasts
        ON CONFLICT DO NOTHING;

    -- Most batches have only new events, and plain inserts store those in half the time.
    IF complete <= ALL (times) OR backfill THEN
        BEGIN
            WITH given AS MATERIALIZED (
                SELECT unnest(sources) AS source, unnest(ids) AS event_id, unnest(tenants) AS tenant_key, unnest(meters) AS meter,
                       unnest(amounts) AS value, unnest(times) AS at, unnest(dimension_sets) AS dimensions, unnest(keys) AS key
            ), recorded AS (
                INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
                SELECT tenant_key, meter, value, at, dimensions, key
                  FROM given
            )
            INSERT INTO weir.usage_events (source, event_id, content, at)
            SELECT source, event_id, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0), greatest(at, now())
              FROM given
             ORDER BY source, event_id;
            stored := true;
        EXCEPTION WHEN unique_violation THEN
            NULL;
        END;
    END IF;

    IF NOT stored THEN
        WITH given AS MATERIALIZED (
            SELECT *, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0) AS content,
                   row_number() OVER (PARTITION BY source, event_id ORDER BY n) = 1 AS first
              FROM unnest(sources, ids, tenants, meters, amounts, times, dimension_sets, keys)
                   WITH ORDINALITY AS e (source, event_id, tenant_key, meter, value, at, dimensions, key, n)
        ), added AS (
            INSERT INTO weir.usage_events (source, event_id, content, at)
            SELECT source, event_id, content, greatest(at, now())
              FROM given
             WHERE first
               AND (at >= complete OR backfill)
             ORDER BY source, event_id -- so that two calls with the same events don't wait for each other
                ON CONFLICT DO NOTHING
         RETURNING source, event_id
        ), judged AS MATERIALIZED (
            SELECT g.*, g.first AND a.event_id IS NOT NULL AS fresh
              FROM given g
              LEFT JOIN added a USING (source, event_id)
        ), recorded AS (
            INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT tenant_key, meter, value, at, dimensions, key
              FROM judged
             WHERE fresh
        )
        SELECT array_agg(n::integer), array_agg(content)
          INTO places, contents
          FROM judged
         WHERE NOT fresh;
    END IF;

    -- This statement sees what the first one has waited for.
    IF places IS NOT NULL THEN
        RETURN QUERY
        SELECT r.n, CASE WHEN e.content = r.content THEN 'existing' WHEN e.content IS NOT NULL THEN 'different' ELSE 'forgotten' END
          FROM unnest(places, contents) r (n, content)
          JOIN unnest(sources, ids) WITH ORDINALITY g (source, event_id, n) ON g.n = r.n
          LEFT JOIN weir.usage_events e ON (e.source, e.event_id) = (g.source, g.event_id)
         ORDER BY r.n;
    END IF;
    IF complete <> (SELECT since FROM weir.usage_memory) THEN
        RAISE EXCEPTION 'weir.usage_events: old events were forgotten meanwhile'
            USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
    END IF;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.imported_events, weir.import_events, weir.event_contents, weir.equal_usage FROM PUBLIC;

-- +goose StatementBegin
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
-- +goose StatementEnd
