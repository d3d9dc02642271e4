-- Follows event_rows.sql for weir.usage. Returns the rows with their event ids, in the columns of an entry.
--
-- A row doesn't store its id, but weir.usage_events has the hash of each event: see weir.record_usage. Events that came
-- without a time were hashed without one, so those must also have been written by the row's transaction. Rows that are
-- alike in everything get the ids in turn.
, hashed AS MATERIALIZED (
    SELECT *, row_number() OVER same AS turn, count(*) OVER same AS alike
      FROM (SELECT *, coalesce(value < 0, false) AS negative,
                   hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0) AS timed,
                   hash_record_extended(ROW (tenant_key, meter, value, NULL::timestamptz, dimensions, key), 0) AS untimed
              FROM counted) u
    WINDOW same AS (PARTITION BY timed, negative, book)
), timed AS (
    SELECT *, row_number() OVER (PARTITION BY content, negative) AS turn
      FROM (SELECT source, event_id, content, negative IS TRUE AS negative
              FROM weir.usage_events
             WHERE at >= (SELECT min(lower(times)) FROM claims) AND at < 'infinity' AND content IN (SELECT timed FROM hashed)) e
), untimed AS (
    SELECT *, row_number() OVER same AS turn, count(*) OVER same AS alike
      FROM (SELECT source, event_id, content, negative IS TRUE AS negative, xmin::text::bigint AS written_in
              FROM weir.usage_events
             WHERE at = 'infinity') e
     WHERE (content, written_in) IN (SELECT untimed, written_in FROM hashed)
    WINDOW same AS (PARTITION BY written_in, content, negative)
)
SELECT u.at, u.book, 0::bigint, '', '', '', '', '', '', '', NULL::timestamptz, u.tenant_key, '',
       coalesce(t.event_id, n.event_id, ''), NULL::bytea, u.value::text, u.dimensions::text, coalesce(u.key, ''),
       coalesce(t.source, n.source, '')
  FROM hashed u
  LEFT JOIN timed t ON (t.content, t.negative, t.turn) = (u.timed, u.negative, u.turn)
  LEFT JOIN untimed n ON (n.content, n.negative, n.turn, n.written_in) = (u.untimed, u.negative, u.turn, u.written_in)
                     AND n.alike <= u.alike -- a restore in one transaction gives the events of all times one xmin
 ORDER BY u.at
