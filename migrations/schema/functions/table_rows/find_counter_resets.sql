-- Finds the resets among the falls that weir.queue_counter_change has left to a relay.
--
-- A transaction that sets a counter to 0 and then gives its row a new period has restarted it, which refunds nothing.
-- Falls of many rows wait for a person: 10 to almost 0 or 100 of any size in a transaction, or 100 to almost 0 in a minute.
CREATE OR REPLACE FUNCTION weir.find_counter_resets()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    WITH changes AS (
        SELECT id, source, meter, noted_at, usage -> 'transaction' AS transaction, row_number() OVER same_row = 1 AS first_of_row,
               CASE WHEN usage ->> 'what' = 'emptied' AND lead(usage ->> 'what') OVER same_row = 'restarted' THEN 'restarted'
                    ELSE usage ->> 'what' END AS what
          FROM weir.waiting_usage
         WHERE reason = 'pending' AND usage ->> 'what' IS NOT NULL
        WINDOW same_row AS (PARTITION BY meter, usage -> 'key', usage -> 'transaction' ORDER BY noted_at, id)
    ), restarts AS (
        DELETE FROM weir.waiting_usage WHERE id = ANY (ARRAY(SELECT id FROM changes WHERE what = 'restarted'))
    ), judged AS (
        SELECT id, what <> 'renamed'
                   AND (count(*) FILTER (WHERE what = 'emptied') OVER together >= 10
                        OR count(*) FILTER (WHERE what <> 'renamed' AND first_of_row) OVER together >= 100
                        OR what = 'emptied' AND count(*) FILTER (WHERE what = 'emptied') OVER nearby >= 100) AS many
          FROM changes
         WHERE what <> 'restarted'
        WINDOW together AS (PARTITION BY source, meter, transaction),
               nearby AS (PARTITION BY source, meter ORDER BY noted_at RANGE BETWEEN '30 s' PRECEDING AND '30 s' FOLLOWING)
    )
    UPDATE weir.waiting_usage w
       SET reason = CASE WHEN many THEN 'reset' ELSE reason END,
           usage = usage - 'what' || CASE WHEN many THEN jsonb '{"cause": "many_fell"}' ELSE '{}' END
      FROM judged
     WHERE w.id = judged.id;
END
$function$;
