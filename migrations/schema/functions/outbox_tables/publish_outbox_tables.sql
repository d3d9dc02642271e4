-- Puts the outbox tables into the publication weir_inserts, so that their inserts wake a relay, and takes the tables of
-- former out. It returns the subscriptions whose table it has added. A table that can't be published is polled.
-- Tables that a person has added, for a subscription with a mark, stay.
--
-- That publication has only inserts and no lists of columns. So it needs no replica identity, and no write or migration
-- of the application fails because of it. It is never dropped: a slot that still reads it would have to be replaced.
CREATE OR REPLACE FUNCTION weir.publish_outbox_tables(former text[])
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET client_min_messages TO 'error'
AS $function$
DECLARE
    wanted record;
    unused regclass;
BEGIN
    IF NOT EXISTS (SELECT FROM pg_publication WHERE pubname = 'weir_inserts') THEN
        IF NOT has_database_privilege(current_database(), 'CREATE') THEN
            RETURN;
        END IF;
        CREATE PUBLICATION weir_inserts WITH (publish = 'insert', publish_via_partition_root = true);
    END IF;

    FOR unused IN
        SELECT r.prrelid
          FROM pg_publication_rel r
          JOIN pg_publication p ON p.oid = r.prpubid AND p.pubname = 'weir_inserts' AND pg_has_role(p.pubowner, 'USAGE')
         WHERE r.prrelid::regclass::text = ANY (former)
           AND r.prrelid::regclass::text NOT IN (SELECT relation FROM weir.outbox_tables)
    LOOP
        EXECUTE format('ALTER PUBLICATION weir_inserts DROP TABLE ONLY %s', unused);
    END LOOP;

    FOR wanted IN
        SELECT min(t.name) AS name, c.oid::regclass AS id
          FROM weir.outbox_tables t
          JOIN pg_class c ON c.oid = to_regclass(t.relation) AND c.relpersistence = 'p'
         WHERE NOT EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
                            WHERE r.prrelid = c.oid AND p.pubname IN ('weir', 'weir_inserts'))
         GROUP BY c.oid
         ORDER BY 1
    LOOP
        BEGIN
            EXECUTE format('ALTER PUBLICATION weir_inserts ADD TABLE ONLY %s', wanted.id);
            RETURN NEXT wanted.name;
        EXCEPTION WHEN insufficient_privilege THEN
            NULL; -- weir doctor says that the table is polled
        END;
    END LOOP;
END
$function$;
