-- Sets aside the rows of a source that a pass has counted, and whose value exceeds their meter's max_value. Each is an object
-- with the columns of weir.usage. NULL stands for none.
--
-- The correction of a large event is large too. So if two of a sum have the same tenant, time, dimensions and key, and add
-- up to no more than max_value, both go into their window, and nobody is asked. 1,800,000,000,000 and -1,799,999,998,300
-- bill 1,700, whether the first has waited, or was billed or dismissed.
--
-- Among more than two, weir can't tell which event a correction is for, and a guess could bill one that nobody has approved.
-- Only an exact negative passes then, and only if the events of that value are all billed, or none is.
CREATE OR REPLACE FUNCTION weir.hold_large_events(source text, events json)
 RETURNS void
 LANGUAGE plpgsql
 STRICT SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    held  bigint[];
    place record;
    pair  bigint[];
    alone boolean;
BEGIN
    WITH given AS MATERIALIZED (
        SELECT * FROM json_populate_recordset(NULL::weir.usage, events)
    ), counted AS (
        INSERT INTO weir.past_windows AS p (source, meter, windows, rows, value, total, emitted, corrected)
        SELECT hold_large_events.source, meter, 0, count(*), sum(value), 0, 0, 0 FROM given GROUP BY meter
            ON CONFLICT (source, meter) DO UPDATE SET rows = p.rows + excluded.rows, value = p.value + excluded.value
    ), added AS (
        -- usage has no key, or a followed table would hold the later changes of that row.
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, data)
        SELECT '', meter, 'max_value',
               jsonb_build_object('tenant_key', tenant_key, 'at', at, 'value', value, 'counted_in', hold_large_events.source,
                                  'kind', (SELECT aggregate FROM weir.meters m WHERE m.meter = e.meter AND valid_from <= e.at
                                            ORDER BY valid_from DESC LIMIT 1)),
               jsonb_build_object('tenant_key', tenant_key, 'at', at, 'dimensions', dimensions, 'key', key)
          FROM given e
     RETURNING id
    )
    SELECT array_agg(id) INTO held FROM added;

    FOR place IN
        SELECT DISTINCT meter, data, (SELECT max_value FROM weir.meters m WHERE m.meter = w.meter ORDER BY valid_from DESC LIMIT 1)
          FROM weir.waiting_usage w
         WHERE id = ANY (held) AND usage ->> 'kind' = 'sum'
    LOOP
        SELECT count(*) = 2 INTO alone
          FROM weir.waiting_usage
         WHERE data = place.data AND meter = place.meter AND starts_with(reason, 'max_value');
        LOOP
            WITH there AS MATERIALIZED (
                SELECT id, reason = 'max_value' AS waits, reason = 'max_value_billed' AS billed, (usage ->> 'value')::numeric AS value
                  FROM weir.waiting_usage
                 WHERE data = place.data AND meter = place.meter AND starts_with(reason, 'max_value')
            )
            SELECT ARRAY[a.id, b.id] INTO pair
              FROM (SELECT * FROM there WHERE value < 0 OFFSET 0) a, there b
             WHERE b.value > 0 AND (a.waits OR b.waits) AND abs(a.value + b.value) <= place.max_value
               AND (alone OR a.waits AND a.value + b.value = 0
                             AND NOT EXISTS (SELECT FROM there twin WHERE twin.value = b.value AND twin.billed <> b.billed))
             ORDER BY b.waits DESC
             LIMIT 1;
            EXIT WHEN pair IS NULL;
            PERFORM weir.decide_large_event(e, bill => true) FROM weir.large_events e WHERE id = ANY (pair) AND state <> 'billed';
            DELETE FROM weir.waiting_usage WHERE id = ANY (pair); -- so that neither excuses a third event
        END LOOP;
    END LOOP;
END
$function$;
