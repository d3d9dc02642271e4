-- Adds to weir.payers what no trigger has seen: the rows that are older than their lane's history, and changes by
-- TRUNCATE or logical replication. If it races with a change of a row, its next call corrects the result.
-- In a plain lane, it only continues the histories that have begun.
CREATE OR REPLACE FUNCTION weir.complete_payers(lane text)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET lock_timeout TO '2s'
AS $function$
DECLARE
    missed text;
    said   weir.customers;
    bare   boolean := weir.is_plain(lane) AND NOT EXISTS (
                      SELECT FROM weir.customers
                       WHERE exporter = lane AND (customer IS NULL OR num_nonnulls(paying, meters) > 0));
BEGIN
    IF bare AND NOT EXISTS (SELECT FROM weir.payers WHERE exporter = lane) THEN
        RETURN;
    END IF;
    FOR missed IN
        SELECT tenant_key
          FROM (SELECT tenant_key, customer, paying, meters FROM weir.customers WHERE exporter = lane
                 UNION ALL
                SELECT tenant_key, customer, paying, meters
                  FROM (SELECT DISTINCT ON (tenant_key) * FROM weir.payers WHERE exporter = lane
                         ORDER BY tenant_key DESC, noted_at DESC) y
                 WHERE listed) both_sides
         GROUP BY tenant_key, customer, paying, meters
        HAVING count(*) = 1
    LOOP
        CONTINUE WHEN bare AND NOT EXISTS (SELECT FROM weir.payers WHERE tenant_key = missed AND exporter = lane);
        SELECT * INTO said FROM weir.customers WHERE tenant_key = missed AND exporter = lane;
        said.tenant_key := missed;
        said.exporter := lane;
        PERFORM weir.add_payer(said, FOUND, NOT EXISTS (SELECT FROM weir.payers WHERE tenant_key = missed));
    END LOOP;
    IF NOT bare THEN
        UPDATE weir.payers SET plain = NULL WHERE exporter = lane AND plain;
    END IF;
END
$function$;
