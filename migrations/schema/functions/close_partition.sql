-- Takes from everybody what default privileges gave them on a partition: rows are read and written through weir.usage.
CREATE OR REPLACE FUNCTION weir.close_partition(part text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    grantee text;
BEGIN
    EXECUTE format('ALTER TABLE weir.%I REPLICA IDENTITY FULL', part);
    FOR grantee IN
        SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE c.relnamespace = 'weir'::regnamespace AND c.relname = part AND a.grantee <> c.relowner AND a.privilege_type <> 'SELECT'
    LOOP
        EXECUTE format('REVOKE INSERT, UPDATE, DELETE, TRUNCATE, REFERENCES, TRIGGER ON weir.%I FROM %s', part, grantee);
    END LOOP;
END
$function$;
