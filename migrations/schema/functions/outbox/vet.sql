-- A payload that could never be sent is held at the door: the item is quarantined, in the words that the relay would use days
-- later. Who says SET weir.unfit = 'refuse', as weir.enqueue() does, gets an error instead, and nothing is enqueued.
--
-- It runs after weir.stage(), which comes first by name. Other lanes' payloads are free: which ones send to Stripe is told by
-- the relays, and before the first one, the lane stripe does. A relay that moves rows names its lanes for messages.
CREATE OR REPLACE FUNCTION weir.vet()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    seen  text[] := nullif(current_setting('weir.message_lanes', true), '');
    lane  text;
    unfit record;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.vet() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF seen IS NOT NULL THEN
        PERFORM FROM inserted i WHERE i.exporter <> ALL (seen) LIMIT 1;
        IF NOT FOUND THEN
            RETURN NEW;
        END IF;
    END IF;
    -- Nearly all payloads are plain, and cost no more than one run of this query. Each run finds a lane with another one,
    -- whose items are read by the rule. An aggregate would find all lanes at once, but is dearer to set up.
    LOOP
        SELECT i.exporter
          INTO lane
          FROM inserted i
         WHERE (i.exporter = ANY (seen)) IS NOT TRUE
           AND (i.subject_kind <> 'adjustment'
                AND NOT i.payload ?| '{cancel,original}'
                AND greatest(octet_length((i.payload ->> 'customer') || coalesce(i.payload ->> 'meter', i.payload ->> 'feature')),
                             octet_length(i.payload ->> 'dimensions')) <= 100
                AND octet_length(i.payload ->> 'value') <= 13
                -- A path needs no set-up, however much it says. It is false where a field has another type.
                AND width_bucket(CASE
                    WHEN NOT i.payload @? 'strict $ ? (@.customer like_regex "^[!-~]+$"'
                        ' && (@.meter like_regex "^[!-~]+$" || (exists(@.meter)) is unknown && @.feature like_regex "^[!-~]+$")'
                        ' && (@.value >= 0 || @.value like_regex "^(?:0|[1-9][0-9]*)(?:[.][0-9]+)?$")'
                        ' && ((exists(@.dimensions)) is unknown || !exists(@.dimensions.keyvalue() ? (@.value.type() != "string"'
                        '     || !(@.key like_regex "^[A-Za-z0-9_.-]+$" && @.value like_regex "^[!-~]+$"))))'
                        ' && (@.timestamp > 0 || @.timestamp like_regex "^2[0-9]{3}-'
                        '(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
                        'T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:[.][0-9]{1,9})?(?:Z|[-+](?:0[0-9]|1[0-4]):[0-5][0-9])$"))'
                    THEN NULL
                    WHEN octet_length(i.payload ->> 'timestamp') = 10 -- a number, and a whole one if it is near now
                    THEN to_timestamp((i.payload -> 'timestamp')::float8)
                    WHEN i.payload @? 'strict $.timestamp ? (@.type() == "string")'
                    THEN (i.payload ->> 'timestamp')::timestamptz
                    END - now(), '{-34 days, 1 day}'::interval[]) = 1) IS NOT TRUE -- 1 is between the two
         LIMIT 1;
        EXIT WHEN NOT FOUND;
        IF coalesce((SELECT r.lanes -> lane ->> 'type' = 'stripe' FROM weir.relays r
                      WHERE r.lanes ? lane ORDER BY r.seen_at DESC LIMIT 1), lane = 'stripe') THEN
            SELECT i.subject_ref, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
              INTO unfit
              FROM inserted i
             WHERE i.exporter = lane
               AND i.quarantine_reason IS NULL
               AND weir.payload_problem(i.subject_kind, i.payload, now()) IS NOT NULL
             LIMIT 1;
            IF FOUND AND current_setting('weir.unfit', true) = 'refuse' THEN
                RAISE EXCEPTION 'weir.outbox: payload of %: %', left(unfit.subject_ref, 100), substr(unfit.problem, strpos(unfit.problem, ': ') + 2)
                    USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                          DETAIL = 'The relay would quarantine it as ' || split_part(unfit.problem, ': ', 1) || '.',
                          HINT = 'Correct the payload where it is made. Nothing was enqueued.';
            ELSIF FOUND AND current_setting('transaction_isolation') = 'serializable' THEN -- see weir.stage_item()
                PERFORM weir.quarantine_item(u, split_part(u.problem, ': ', 1), u.problem)
                   FROM (SELECT *, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
                           FROM inserted i
                          WHERE i.exporter = lane
                            AND (i.id = ANY (nullif(current_setting('weir.skipped', true), '')::bigint[])) IS NOT TRUE
                         OFFSET 0) u
                  WHERE u.problem IS NOT NULL;
            ELSIF FOUND THEN -- an UPDATE is dear even if it finds nothing
                WITH unfit AS MATERIALIZED (
                    SELECT i.id, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
                      FROM inserted i
                     WHERE i.exporter = lane
                       AND i.quarantine_reason IS NULL
                )
                UPDATE weir.deliveries d
                   SET state = 'quarantined',
                       from_state = 'pending',
                       quarantine_reason = split_part(u.problem, ': ', 1),
                       last_error = left(u.problem, 300)
                  FROM unfit u
                 WHERE d.id = u.id
                   AND d.state = 'pending'
                   AND u.problem IS NOT NULL;
            END IF;
        END IF;
        seen := seen || lane;
        PERFORM FROM inserted i WHERE i.exporter <> ALL (seen) LIMIT 1; -- most statements have one lane
        EXIT WHEN NOT FOUND;
    END LOOP;
    RETURN NEW;
END
$function$;
