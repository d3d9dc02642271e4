-- Lists why triggers on a table wouldn't see all writes to it. The faults and their details are:
--
--   inherited    these tables inherit from it, and take rows of their own
--   partition    it is a partition of this table, whose statements don't fire its triggers
--   not_a_table  these, the table or its partitions, are views, foreign or distributed
--   replicated   logical replication writes to these
--
-- Relays ask regularly, so it is in PL/pgSQL, which keeps the plan.
CREATE OR REPLACE FUNCTION weir.unseen_writes(target regclass)
 RETURNS TABLE(fault text, detail text)
 LANGUAGE plpgsql
 STABLE ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH tree AS (
        SELECT oid, relkind, relispartition FROM pg_class WHERE oid = ANY (target || ARRAY(SELECT relid FROM pg_partition_tree(target)))
    ), found (fault, relation) AS (
        SELECT 'inherited', inhrelid FROM tree JOIN pg_inherits ON inhparent = oid WHERE oid = target AND relkind = 'r'
         UNION ALL
        SELECT 'partition', inhparent FROM tree JOIN pg_inherits ON inhrelid = oid WHERE oid = target AND relispartition
         UNION ALL
        SELECT 'not_a_table', oid FROM tree WHERE relkind NOT IN ('r', 'p')
         UNION ALL
        SELECT 'not_a_table', tgrelid FROM pg_trigger WHERE tgrelid = target AND tgfoid = to_regproc('citus_truncate_trigger')
         UNION ALL
        SELECT 'replicated', oid FROM tree WHERE EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = tree.oid)
    )
    SELECT fault, weir.some_tables(array_agg(relation)) FROM found GROUP BY fault;
END
$function$;
