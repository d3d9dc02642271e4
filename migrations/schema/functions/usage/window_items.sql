-- The items that a window has enqueued in this database, as far as they are kept. Those from before the correction of a
-- failover are left out, since the provider may have other values for them.
--
-- Items that were merged while the window could still change have the id of the one that stayed, and were made when it was.
-- Packed items have no row in weir.deliveries. No window of the last day has any.
CREATE OR REPLACE FUNCTION weir.window_items(w weir.windows)
 RETURNS TABLE(id bigint, made timestamp with time zone, at timestamp with time zone, value numeric)
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT item.*
  FROM (SELECT * FROM weir.address(w) OFFSET 0) a, LATERAL (
       SELECT o.id, o.inserted_at, (o.payload ->> 'timestamp')::timestamptz - m.seconds * interval '1 second', m.value
         FROM (SELECT * FROM weir.merged_items
                WHERE first_identity = weir.identity(w.tenant_key, 'window', ref || '/1', address ->> 'lane',
                                                     address ->> 'account', address ->> 'mode', a.mapping_version)
                  AND w.revision < 1000000
               OFFSET 0) k,
              LATERAL (SELECT * FROM weir.outbox WHERE (id, inserted_at) = (k.id, k.inserted_at) OFFSET 0) o,
              unnest(k.seconds[:w.revision], k.amounts[:w.revision]) m (seconds, value)
        UNION ALL
       SELECT p.id, p.inserted_at, (p.payload ->> 'timestamp')::timestamptz, (p.payload ->> 'value')::numeric
         FROM weir.packed_by_identity(ARRAY(
              SELECT weir.identity(w.tenant_key, 'window', ref || '/' || n, address ->> 'lane', address ->> 'account',
                                   address ->> 'mode', a.mapping_version)
                FROM generate_series(w.revision - w.revision % 1000000 + 1, w.revision) n)) p
        WHERE w.from_at < now() - interval '1 day'
        UNION ALL
       SELECT o.id, o.inserted_at, (o.payload ->> 'timestamp')::timestamptz, (o.payload ->> 'value')::numeric
         FROM generate_series(w.revision - w.revision % 1000000 + 1, w.revision) n,
              weir.by_identity(weir.identity(w.tenant_key, 'window', ref || '/' || n, address ->> 'lane', address ->> 'account',
                                             address ->> 'mode', a.mapping_version)) o
       OFFSET 0) item
OFFSET 0
$function$;
