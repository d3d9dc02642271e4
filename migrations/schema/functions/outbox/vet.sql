-- Refuses a payload that Stripe could never accept. weir.enqueue() calls it. With any other kind of insert, the relay
-- finds the problem later, and quarantines the item with the same message.
--
-- Only lanes that send to Stripe are checked. weir.relays says which lanes those are. If no relay has registered a lane
-- yet, it counts as a Stripe lane only if its name is stripe.
CREATE OR REPLACE FUNCTION weir.vet(lane text, subject_kind text, subject_ref text, payload jsonb)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    problem text;
BEGIN
    -- A quick test that nearly all payloads pass, which saves them the full check.
    IF subject_kind <> 'adjustment'
       AND NOT payload ?| '{cancel,original}'
       AND greatest(octet_length((payload ->> 'customer') || coalesce(payload ->> 'meter', payload ->> 'feature')),
                    octet_length(payload ->> 'dimensions')) <= 100
       AND octet_length(payload ->> 'value') <= 13
       AND (payload -> 'timestamp')::text COLLATE "C" ~ '^"|^[0-9]{10}$'
       -- A JSON path needs no set-up in each transaction, however long it is. It is false if a field has the wrong
       -- type.
       AND payload @? 'strict $ ? (@.customer like_regex "^[!-~]+$"'
           ' && (@.meter like_regex "^[!-~]+$" || (exists(@.meter)) is unknown && @.feature like_regex "^[!-~]+$")'
           ' && (@.value >= 0 || @.value like_regex "^(?:0|[1-9][0-9]*)(?:[.][0-9]+)?$")'
           ' && ((exists(@.dimensions)) is unknown || !exists(@.dimensions.keyvalue() ? (@.value.type() != "string"'
           '     || !(@.key like_regex "^[A-Za-z0-9_.-]+$" && @.value like_regex "^[!-~]+$"))))'
           ' && (@.timestamp > 0 || @.timestamp like_regex "^2[0-9]{3}-'
           '(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
           'T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:[.][0-9]{1,9})?(?:Z|[-+](?:0[0-9]|1[0-4]):[0-5][0-9])$"))'
    THEN
        RETURN;
    ELSIF NOT coalesce((SELECT r.lanes -> lane ->> 'type' = 'stripe' FROM weir.relays r
                         WHERE r.lanes ? lane ORDER BY r.seen_at DESC LIMIT 1), lane = 'stripe') THEN
        RETURN;
    END IF;
    problem := weir.payload_problem(subject_kind, payload);
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.outbox: payload of %: %', left(subject_ref, 100), substr(problem, strpos(problem, ': ') + 2)
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                  DETAIL = 'The relay would quarantine it as ' || split_part(problem, ': ', 1) || '.',
                  HINT = 'Correct the payload in your application. Nothing was enqueued.';
    END IF;
END
$function$;
