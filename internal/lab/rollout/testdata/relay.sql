INSERT INTO weir.checkpoints (slot, system_identifier, timeline, lsn, counts)
VALUES ($1, $2, $3, $4::text::pg_lsn, $5::text::jsonb)
    ON CONFLICT (slot) DO UPDATE
   SET system_identifier = excluded.system_identifier,
       timeline = excluded.timeline,
       lsn = excluded.lsn,
       counts = excluded.counts,
       inexact = excluded.inexact,
       updated_at = clock_timestamp();

SELECT DISTINCT version_id FROM weir.migrations WHERE is_applied AND version_id > 0 ORDER BY version_id;

SELECT coalesce(h.history, ''), coalesce(h.tables, ''), coalesce(h.name, ''), h.seen_at, coalesce(h.gaps::text, '{}'),
       coalesce((SELECT range_agg(g)::text FROM unnest(h.gaps) g WHERE NOT lower_inf(g)), '{}'),
       (SELECT s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || h.oid
          FROM pg_control_system() s, pg_database h WHERE h.datname = current_database()), (SELECT string_agg(oid::text, ' ' ORDER BY relname COLLATE "C") FROM pg_class
         WHERE oid IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass, 'weir.operations'::regclass)), clock_timestamp(), pg_postmaster_start_time(),
       EXISTS (SELECT FROM weir.deliveries d JOIN weir.outbox o ON o.id = d.id
                WHERE d.open
                  AND h.seen_at < clock_timestamp() - $1 * interval '1 second'
                  AND o.inserted_at BETWEEN clock_timestamp() - $1 * interval '1 second' AND pg_postmaster_start_time()),
       CASE WHEN h.seen_at IS NULL THEN coalesce((SELECT min(inserted_at) AS first
          FROM ((SELECT inserted_at FROM weir.outbox ORDER BY id LIMIT 1)
                UNION ALL (SELECT inserted_at FROM weir.outbox ORDER BY id DESC LIMIT 1)) e) < h.since, false) ELSE false END
  FROM (SELECT) one
  LEFT JOIN weir.home h ON true;

SELECT e.name, d.state, count(*)
  FROM unnest($1::text[]) AS e (name)
 CROSS JOIN LATERAL (
       SELECT d.state FROM weir.deliveries d WHERE d.attention AND d.exporter = e.name ORDER BY d.id DESC LIMIT $2) d
 GROUP BY e.name, d.state;

SELECT e.name, extract(epoch FROM clock_timestamp() - o.inserted_at)::float8
  FROM unnest($1::text[]) AS e (name)
 CROSS JOIN LATERAL (
       SELECT o.inserted_at
         FROM weir.deliveries d
        CROSS JOIN LATERAL (SELECT o.inserted_at FROM weir.outbox o WHERE o.id = d.id LIMIT 1) o
        WHERE d.exporter = e.name
          AND d.open
        ORDER BY d.id
        LIMIT 1) o;

SELECT exporter, state, count(*) FROM weir.deliveries GROUP BY exporter, state ORDER BY count(*) DESC;

SELECT id, state, extract(epoch FROM least(CASE state WHEN 'leased' THEN lease_expires_at ELSE next_attempt_at END,
                                    clock_timestamp() + interval '1 year') - clock_timestamp())::float8
  FROM weir.deliveries
 WHERE exporter = $1
   AND open
 ORDER BY CASE state WHEN 'leased' THEN lease_expires_at ELSE next_attempt_at END
 LIMIT $2;

SELECT id, state, extract(epoch FROM least(CASE state WHEN 'leased' THEN lease_expires_at ELSE next_attempt_at END,
                                    clock_timestamp() + interval '1 year') - clock_timestamp())::float8
  FROM weir.deliveries
 WHERE id = ANY ($1::bigint[]);

SELECT system_identifier, timeline, lsn::text, counts::text, inexact, updated_at FROM weir.checkpoints WHERE slot = $1;

UPDATE weir.checkpoints
   SET lsn = $4::text::pg_lsn,
       counts = $5::text::jsonb,
       inexact = $6,
       updated_at = clock_timestamp()
 WHERE slot = $1
   AND system_identifier = $2
   AND timeline = $3
   AND lsn <= $4::text::pg_lsn;

UPDATE weir.deliveries d
   SET state = 'accepted',
       from_state = 'leased',
       lease_owner = NULL,
       lease_expires_at = NULL,
       accepted_at = clock_timestamp(),
       provider_ref = nullif(s.provider_ref, ''),
       last_error = NULL
  FROM unnest($1::bigint[], $2::bigint[], $3::text[]) AS s (id, token, provider_ref)
 WHERE d.id = s.id
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND ($4::text = '' OR $4 = (SELECT s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || h.oid
          FROM pg_control_system() s, pg_database h WHERE h.datname = current_database()))
RETURNING d.id;

UPDATE weir.home
   SET seen_at = greatest(seen_at, clock_timestamp()), name = CASE WHEN name = '' THEN $2 ELSE name END
 WHERE history = $1
   AND (SELECT s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || h.oid
          FROM pg_control_system() s, pg_database h WHERE h.datname = current_database()) = $1
RETURNING seen_at;

WITH RECURSIVE lanes (exporter, n) AS (
    (SELECT exporter, 1 FROM weir.deliveries WHERE open ORDER BY exporter LIMIT 1)
    UNION ALL
    SELECT (SELECT d.exporter FROM weir.deliveries d WHERE d.open AND d.exporter > l.exporter ORDER BY d.exporter LIMIT 1), l.n + 1
      FROM lanes l
     WHERE l.exporter IS NOT NULL AND l.n < 1000
)
SELECT exporter FROM lanes WHERE exporter IS NOT NULL AND exporter <> ALL ($1::text[]) LIMIT 100;

WITH due AS MATERIALIZED (
    SELECT c.id, c.first_attempt_at
      FROM weir.deliveries c
     WHERE c.exporter = $1
       AND c.open
       AND c.id > $9
       AND (c.state = 'pending' AND c.next_attempt_at <= clock_timestamp()
            OR c.state = 'leased' AND c.lease_expires_at < clock_timestamp())
       AND ($6::text = '' OR $6 = (SELECT s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || h.oid
          FROM pg_control_system() s, pg_database h WHERE h.datname = current_database()))
       AND (SELECT true FROM weir.outbox o WHERE o.id = c.id LIMIT 1) -- or rows with nothing to send would fill the page
     ORDER BY c.id
     LIMIT $10
       FOR UPDATE OF c SKIP LOCKED
)
UPDATE weir.deliveries d
   SET state = 'leased',
       from_state = d.state,
       attempts = d.attempts + 1,
       first_attempt_at = coalesce(d.first_attempt_at, CASE WHEN $7::tstzmultirange <> '{}'
                THEN least(lower($7::tstzmultirange * tstzmultirange(tstzrange(o.inserted_at, NULL))),
                           lower($8::tstzmultirange * tstzmultirange(tstzrange(coalesce(CASE jsonb_typeof(o.payload -> 'timestamp')
                     WHEN 'string' THEN (jsonb_path_query_first_tz(to_jsonb(left(o.payload ->> 'timestamp', 19) ||
                          CASE WHEN right(o.payload ->> 'timestamp', 1) = 'Z' THEN '+00:00' ELSE right(o.payload ->> 'timestamp', 6) END),
                          '$.datetime()', silent => true) #>> '{}')::timestamptz
                     WHEN 'number' THEN CASE WHEN (o.payload ->> 'timestamp')::numeric BETWEEN 0 AND 253402300799
                          THEN to_timestamp((o.payload ->> 'timestamp')::float8) END END, 'infinity'), NULL)))) END, clock_timestamp()),
       lease_owner = $2,
       lease_expires_at = clock_timestamp() + $3 * interval '1 second',
       lease_token = d.lease_token + $5
  FROM due
  JOIN weir.outbox o ON o.id = due.id
 WHERE d.id = due.id
   AND (d.state = 'pending' AND d.next_attempt_at <= clock_timestamp()
        OR d.state = 'leased' AND d.lease_expires_at < clock_timestamp())
RETURNING d.id, d.lease_token, d.attempts,
          coalesce(coalesce(due.first_attempt_at, CASE WHEN $7::tstzmultirange <> '{}'
                THEN least(lower($7::tstzmultirange * tstzmultirange(tstzrange(o.inserted_at, NULL))),
                           lower($8::tstzmultirange * tstzmultirange(tstzrange(coalesce(CASE jsonb_typeof(o.payload -> 'timestamp')
                     WHEN 'string' THEN (jsonb_path_query_first_tz(to_jsonb(left(o.payload ->> 'timestamp', 19) ||
                          CASE WHEN right(o.payload ->> 'timestamp', 1) = 'Z' THEN '+00:00' ELSE right(o.payload ->> 'timestamp', 6) END),
                          '$.datetime()', silent => true) #>> '{}')::timestamptz
                     WHEN 'number' THEN CASE WHEN (o.payload ->> 'timestamp')::numeric BETWEEN 0 AND 253402300799
                          THEN to_timestamp((o.payload ->> 'timestamp')::float8) END END, 'infinity'), NULL)))) END) + $4 * interval '1 second' <= clock_timestamp(), false),
          due.first_attempt_at IS NULL AND CASE WHEN $7::tstzmultirange <> '{}'
                THEN least(lower($7::tstzmultirange * tstzmultirange(tstzrange(o.inserted_at, NULL))),
                           lower($8::tstzmultirange * tstzmultirange(tstzrange(coalesce(CASE jsonb_typeof(o.payload -> 'timestamp')
                     WHEN 'string' THEN (jsonb_path_query_first_tz(to_jsonb(left(o.payload ->> 'timestamp', 19) ||
                          CASE WHEN right(o.payload ->> 'timestamp', 1) = 'Z' THEN '+00:00' ELSE right(o.payload ->> 'timestamp', 6) END),
                          '$.datetime()', silent => true) #>> '{}')::timestamptz
                     WHEN 'number' THEN CASE WHEN (o.payload ->> 'timestamp')::numeric BETWEEN 0 AND 253402300799
                          THEN to_timestamp((o.payload ->> 'timestamp')::float8) END END, 'infinity'), NULL)))) END IS NULL, clock_timestamp(),
          o.exporter, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mode,
          o.mapping_version, o.identity, o.payload, coalesce(o.order_key, ''), coalesce(o.source, ''),
          coalesce(o.traceparent, ''), o.inserted_at;

WITH due AS MATERIALIZED (
    SELECT c.id, c.first_attempt_at
      FROM weir.deliveries c
     WHERE c.id = ANY ($9::bigint[])
       AND c.exporter = $1
       AND (c.state = 'pending' AND c.next_attempt_at <= clock_timestamp()
            OR c.state = 'leased' AND c.lease_expires_at < clock_timestamp())
       AND ($6::text = '' OR $6 = (SELECT s.system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/' || h.oid
          FROM pg_control_system() s, pg_database h WHERE h.datname = current_database()))
     ORDER BY c.id
       FOR UPDATE OF c SKIP LOCKED
)
UPDATE weir.deliveries d
   SET state = 'leased',
       from_state = d.state,
       attempts = d.attempts + 1,
       first_attempt_at = coalesce(d.first_attempt_at, CASE WHEN $7::tstzmultirange <> '{}'
                THEN least(lower($7::tstzmultirange * tstzmultirange(tstzrange(o.inserted_at, NULL))),
                           lower($8::tstzmultirange * tstzmultirange(tstzrange(coalesce(CASE jsonb_typeof(o.payload -> 'timestamp')
                     WHEN 'string' THEN (jsonb_path_query_first_tz(to_jsonb(left(o.payload ->> 'timestamp', 19) ||
                          CASE WHEN right(o.payload ->> 'timestamp', 1) = 'Z' THEN '+00:00' ELSE right(o.payload ->> 'timestamp', 6) END),
                          '$.datetime()', silent => true) #>> '{}')::timestamptz
                     WHEN 'number' THEN CASE WHEN (o.payload ->> 'timestamp')::numeric BETWEEN 0 AND 253402300799
                          THEN to_timestamp((o.payload ->> 'timestamp')::float8) END END, 'infinity'), NULL)))) END, clock_timestamp()),
       lease_owner = $2,
       lease_expires_at = clock_timestamp() + $3 * interval '1 second',
       lease_token = d.lease_token + $5
  FROM due
  JOIN weir.outbox o ON o.id = due.id
 WHERE d.id = due.id
   AND (d.state = 'pending' AND d.next_attempt_at <= clock_timestamp()
        OR d.state = 'leased' AND d.lease_expires_at < clock_timestamp())
RETURNING d.id, d.lease_token, d.attempts,
          coalesce(coalesce(due.first_attempt_at, CASE WHEN $7::tstzmultirange <> '{}'
                THEN least(lower($7::tstzmultirange * tstzmultirange(tstzrange(o.inserted_at, NULL))),
                           lower($8::tstzmultirange * tstzmultirange(tstzrange(coalesce(CASE jsonb_typeof(o.payload -> 'timestamp')
                     WHEN 'string' THEN (jsonb_path_query_first_tz(to_jsonb(left(o.payload ->> 'timestamp', 19) ||
                          CASE WHEN right(o.payload ->> 'timestamp', 1) = 'Z' THEN '+00:00' ELSE right(o.payload ->> 'timestamp', 6) END),
                          '$.datetime()', silent => true) #>> '{}')::timestamptz
                     WHEN 'number' THEN CASE WHEN (o.payload ->> 'timestamp')::numeric BETWEEN 0 AND 253402300799
                          THEN to_timestamp((o.payload ->> 'timestamp')::float8) END END, 'infinity'), NULL)))) END) + $4 * interval '1 second' <= clock_timestamp(), false),
          due.first_attempt_at IS NULL AND CASE WHEN $7::tstzmultirange <> '{}'
                THEN least(lower($7::tstzmultirange * tstzmultirange(tstzrange(o.inserted_at, NULL))),
                           lower($8::tstzmultirange * tstzmultirange(tstzrange(coalesce(CASE jsonb_typeof(o.payload -> 'timestamp')
                     WHEN 'string' THEN (jsonb_path_query_first_tz(to_jsonb(left(o.payload ->> 'timestamp', 19) ||
                          CASE WHEN right(o.payload ->> 'timestamp', 1) = 'Z' THEN '+00:00' ELSE right(o.payload ->> 'timestamp', 6) END),
                          '$.datetime()', silent => true) #>> '{}')::timestamptz
                     WHEN 'number' THEN CASE WHEN (o.payload ->> 'timestamp')::numeric BETWEEN 0 AND 253402300799
                          THEN to_timestamp((o.payload ->> 'timestamp')::float8) END END, 'infinity'), NULL)))) END IS NULL, clock_timestamp(),
          o.exporter, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mode,
          o.mapping_version, o.identity, o.payload, coalesce(o.order_key, ''), coalesce(o.source, ''),
          coalesce(o.traceparent, ''), o.inserted_at;

WITH gone AS (
    DELETE FROM weir.relays WHERE seen_at < clock_timestamp() - interval '1 day'
), me AS (
    INSERT INTO weir.relays AS r (owner, version, started_at, lanes)
    VALUES ($1, $2, $3, $4::text::jsonb)
        ON CONFLICT (owner) DO UPDATE
       SET version = excluded.version, started_at = excluded.started_at, seen_at = excluded.seen_at, lanes = excluded.lanes
)
SELECT owner, version, started_at, seen_at, lanes::text
  FROM weir.relays
 WHERE owner <> $1
   AND seen_at > clock_timestamp() - $5 * interval '1 second'
 ORDER BY owner;

WITH o AS MATERIALIZED (
    SELECT id FROM weir.outbox WHERE id > $1 ORDER BY id LIMIT $2
), d AS MATERIALIZED (
    SELECT id FROM weir.deliveries WHERE id > $1 ORDER BY id LIMIT $2
), page AS (
    SELECT least(CASE WHEN (SELECT count(*) FROM o) = $2 THEN (SELECT max(id) FROM o) END,
                 CASE WHEN (SELECT count(*) FROM d) = $2 THEN (SELECT max(id) FROM d) END) AS upto
)
SELECT coalesce(upto, 0),
       ARRAY(SELECT id FROM o WHERE id <= coalesce(upto, id) EXCEPT SELECT id FROM d ORDER BY id),
       ARRAY(SELECT id FROM d WHERE id <= coalesce(upto, id) EXCEPT SELECT id FROM o ORDER BY id)
  FROM page
