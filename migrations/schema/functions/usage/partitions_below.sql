-- The partitions whose transactions are all below an id. Its callers have the owner's rights, so it names only what the
-- catalog knows as a partition of weir.usage, with the range that weir.usage_partitions has.
CREATE OR REPLACE FUNCTION weir.partitions_below(xact xid8)
 RETURNS SETOF text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
    SELECT p.name
      FROM weir.usage_partitions p
      JOIN pg_class c ON c.relnamespace = 'weir'::regnamespace AND c.relname = p.name
      JOIN pg_inherits i ON i.inhrelid = c.oid AND i.inhparent = 'weir.usage'::regclass
     WHERE p.hi <= xact
       AND pg_get_expr(c.relpartbound, 0) = format('FOR VALUES FROM (%L) TO (%L)', p.lo, p.hi)
$function$;
