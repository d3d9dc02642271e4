-- Returns the files of a followed table's partitions, without locking them. No trigger fires when one partition is
-- dropped, detached or truncated, but its file leaves this list.
CREATE OR REPLACE FUNCTION weir.partition_files(relation oid)
 RETURNS oid[]
 LANGUAGE sql
 STABLE
AS $function$
WITH RECURSIVE tree (part) AS (
    SELECT relation UNION ALL SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = part
)
SELECT ARRAY(SELECT relfilenode FROM tree JOIN pg_class ON oid = part WHERE relispartition AND relkind = 'r' ORDER BY 1)
$function$;
