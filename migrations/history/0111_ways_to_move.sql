-- weir:after-objects

DO $$
DECLARE
    caller regrole;
    unused regprocedure;
BEGIN
    FOR caller IN
        SELECT a.grantee FROM pg_proc p, aclexplode(p.proacl) a
         WHERE p.oid IN (to_regproc('weir.move_rows'), to_regproc('weir.move_next')) AND a.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.move_usual, weir.move_searched, weir.move_announced, weir.move_listed, '
                       'weir.find_draft, weir.pending_keys TO %s', caller);
    END LOOP;
    FOR unused IN SELECT oid FROM pg_proc WHERE pronamespace = 'weir'::regnamespace AND proname ~ '^page_of_' LOOP
        EXECUTE format('DROP FUNCTION %s', unused);
    END LOOP;
END
$$;
