-- weir:after-objects

-- Whoever could find an item by its identity still can.
DO $$
DECLARE
    role regrole;
BEGIN
    FOR role IN SELECT grantee FROM pg_class, aclexplode(relacl)
                 WHERE oid = 'weir.deliveries'::regclass AND privilege_type = 'SELECT' AND grantee NOT IN (0, relowner)
                   AND has_function_privilege(grantee, 'weir.identity'::regproc, 'EXECUTE') LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.by_identity, weir.by_identities TO %s', role);
    END LOOP;
    FOR role IN SELECT DISTINCT grantee
                  FROM (SELECT relacl FROM pg_class WHERE oid = 'weir.outbox'::regclass
                         UNION ALL
                        SELECT attacl FROM pg_attribute WHERE attrelid = 'weir.outbox'::regclass) a (acl), aclexplode(acl)
                 WHERE privilege_type = 'INSERT' AND CASE WHEN grantee <> 0 THEN has_column_privilege(grantee, 'weir.outbox', 'identity', 'SELECT') END LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.existing_item TO %s', role);
    END LOOP;
END
$$;

-- outbox_repeat_key takes the place of whichever of these the database has.
DROP INDEX IF EXISTS weir.outbox_intent_key, weir.outbox_payload_key, weir.outbox_payload_next;

DROP INDEX IF EXISTS weir.deliveries_inherited_idx;
