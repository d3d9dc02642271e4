-- weir:after-objects

-- Roles that count usage go on flushing, also before weir migrate roles has run.
DO $$
DECLARE
    relay regrole;
BEGIN
    FOR relay IN SELECT DISTINCT grantee FROM pg_class, aclexplode(relacl)
                  WHERE oid = 'weir.windows'::regclass AND privilege_type = 'INSERT' AND grantee NOT IN (0, relowner) LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.waiting_changes TO %s', relay);
    END LOOP;
END
$$;
