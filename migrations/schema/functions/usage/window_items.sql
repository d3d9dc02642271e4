-- The items that a window has enqueued in this database, as far as they are kept. Those from before the correction of a
-- failover are left out, since the provider may have other values for them.
CREATE OR REPLACE FUNCTION weir.window_items(w weir.windows)
 RETURNS TABLE(id bigint, made timestamp with time zone, at timestamp with time zone, value numeric)
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT o.id, o.inserted_at, (o.payload ->> 'timestamp')::timestamptz, (o.payload ->> 'value')::numeric
  FROM weir.outbox o
 WHERE o.identity = ANY (ARRAY(
       SELECT weir.identity(w.tenant_key, 'window', ref || '/' || n, address ->> 'lane', address ->> 'account',
                            address ->> 'mode', mapping_version)
         FROM (SELECT * FROM weir.address(w) OFFSET 0) a,
              generate_series(w.revision - w.revision % 1000000 + 1, w.revision) n))
OFFSET 0
$function$;
