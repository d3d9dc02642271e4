-- Returns a table, and all tables whose rows a query of it reads: its partitions, and those that inherit from it.
CREATE OR REPLACE FUNCTION weir.with_descendants(relation regclass)
 RETURNS oid[]
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    family oid[] := '{}';
    level  oid[] := ARRAY[relation];
BEGIN
    WHILE level <> '{}' LOOP
        family := family || level;
        level := ARRAY(SELECT inhrelid FROM pg_inherits WHERE inhparent = ANY (level));
    END LOOP;
    RETURN family;
END
$function$;
