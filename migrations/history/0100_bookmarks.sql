-- Counts the times that an older item has become open: see weir.item_epoch().
CREATE SEQUENCE IF NOT EXISTS weir.reopenings;

-- weir:after-objects

DO $$
DECLARE
    relay regrole;
BEGIN
    FOR relay IN SELECT DISTINCT grantee FROM pg_class, aclexplode(relacl)
                  WHERE oid = 'weir.checkpoints'::regclass AND privilege_type = 'INSERT' AND grantee NOT IN (0, relowner) LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.item_epoch, weir.drawn_ids TO %s', relay);
    END LOOP;
END
$$;
