-- Returns when all usage of the tenant that was committed before the call is in the outbox. Call it before a
-- subscription is cancelled or a price changes. It commits, so it can't be called in a transaction: usage of that
-- transaction couldn't be seen by others. It warns if weir doesn't know the tenant.
--
-- A procedure that commits has no search_path of its own, so each name has its schema.
CREATE OR REPLACE PROCEDURE weir.flush_usage(IN tenant text, IN patience interval DEFAULT '00:01:00'::interval)
 LANGUAGE plpgsql
AS $procedure$
DECLARE
    request bigint;
    held    integer;
    began   timestamptz := pg_catalog.clock_timestamp();
BEGIN
    INSERT INTO weir.flushes (tenant_key) VALUES (tenant) RETURNING id INTO request;
    COMMIT;
    LOOP
        SELECT f.held INTO held FROM weir.flushes f WHERE f.id OPERATOR(pg_catalog.=) request;
        COMMIT;
        EXIT WHEN held IS NOT NULL;
        IF pg_catalog.clock_timestamp() OPERATOR(pg_catalog.>) (began OPERATOR(pg_catalog.+) patience) THEN
            RAISE EXCEPTION 'weir.flush_usage: no relay has counted the usage within %', patience
                USING ERRCODE = 'query_canceled', HINT = 'Check that a relay is running. weir usage status shows its progress.';
        END IF;
        PERFORM pg_catalog.pg_sleep(0.01);
        COMMIT;
    END LOOP;
    IF held OPERATOR(pg_catalog.>) 0 THEN
        RAISE EXCEPTION 'weir.flush_usage: % of the tenant''s windows or changed rows are held, so that usage can''t be sent yet',
                        held
            USING ERRCODE = 'WE003', HINT = 'For the reasons, run weir usage status (windows) or weir queue (rows of '
                                            'followed tables).';
    ELSIF NOT pg_catalog.has_function_privilege('weir.knows_tenant(pg_catalog.text)', 'EXECUTE') THEN
        RAISE NOTICE 'weir.flush_usage: this role may not check that tenant % exists', pg_catalog.to_json(tenant)
            USING HINT = 'Run weir migrate roles.';
    ELSIF NOT weir.knows_tenant(tenant) THEN
        RAISE WARNING 'weir.flush_usage: nothing was flushed: tenant % has no usage, no customer and no billing period',
                      pg_catalog.to_json(tenant)
            USING HINT = 'Check its tenant_key, also for upper and lower case, with weir usage series.';
    END IF;
END
$procedure$;
