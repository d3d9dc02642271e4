-- weir:after-objects

-- This step has its own copy of each function that it calls, as the function was in version 23.
CREATE FUNCTION weir.close_partition_v23(part text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    grantee text;
BEGIN
    FOR grantee IN
        SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE c.relnamespace = 'weir'::regnamespace AND c.relname = part AND a.grantee <> c.relowner AND a.privilege_type <> 'SELECT'
    LOOP
        EXECUTE format('REVOKE INSERT, UPDATE, DELETE, TRUNCATE, REFERENCES, TRIGGER ON weir.%I FROM %s', part, grantee);
    END LOOP;
END
$$;

DO $$
DECLARE
    relay text;
BEGIN
    PERFORM weir.close_partition_v23(c.relname) FROM pg_inherits i JOIN pg_class c ON c.oid = i.inhrelid WHERE i.inhparent = 'weir.usage'::regclass;
    FOR relay IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE c.oid = 'weir.usage_partitions'::regclass AND a.privilege_type = 'UPDATE' AND a.grantee <> c.relowner
    LOOP
        EXECUTE format('REVOKE UPDATE ON weir.usage_partitions FROM %s', relay);
        IF relay <> 'PUBLIC' AND NOT has_column_privilege(relay::regrole, 'weir.outbox', 'order_key', 'INSERT') THEN -- producers have that, from default privileges here
            EXECUTE format('GRANT UPDATE (rows, value) ON weir.usage_partitions TO %s', relay);
        END IF;
    END LOOP;
END
$$;

DROP FUNCTION weir.close_partition_v23;
