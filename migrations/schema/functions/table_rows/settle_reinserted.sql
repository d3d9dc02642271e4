-- Bills or dismisses the usage that has waited for a table's setting reinserted, if the table has that by now.
CREATE OR REPLACE FUNCTION weir.settle_reinserted()
 RETURNS void
 LANGUAGE sql
AS $function$
SELECT count(*) FROM (SELECT weir.settle_rows(array_agg(id), mapping ->> 'reinserted' = 'adds')
                        FROM weir.followed_meters JOIN weir.waiting_usage USING (source, meter)
                       WHERE mapping ? 'reinserted' AND reason = 'reinserted' GROUP BY mapping ->> 'reinserted') settled
$function$;
