-- A payload that could never be sent is held at the door: the item is quarantined, in the words that the relay would use days
-- later. Who says SET weir.unfit = 'refuse', as weir.enqueue() does, gets an error instead, and nothing is enqueued.
--
-- It runs after weir.stage(), which comes first by name. Other lanes' payloads are free: which ones send to Stripe is told by
-- the relays, and before the first one, the lane stripe does.
CREATE OR REPLACE FUNCTION weir.vet()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    seen   text[] := '{}';
    lanes  text[]; -- those of them that send to Stripe
    lane   text;
    unfit  record;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.vet() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    -- Nearly all payloads are plain, and cost no more than one run of this query. Each run finds a lane with another one,
    -- whose items are read by the rule. An aggregate would find all lanes at once, but is dearer to set up.
    LOOP
        SELECT i.exporter
          INTO lane
          FROM inserted i
         WHERE i.exporter <> ALL (seen)
           AND (i.subject_kind = 'adjustment'
                OR (i.payload @? 'strict $ ? (@.customer > "" && @.meter > "")' -- both are strings
                    AND NOT i.payload ?| '{dimensions,cancel,original}'
                    AND length(i.payload ->> 'customer') <= 100
                    AND length(i.payload ->> 'meter') <= 100
                    AND length(i.payload ->> 'value') <= 13
                    AND (i.payload ->> 'customer') || (i.payload ->> 'meter') COLLATE "C" !~ '[^!-~]'
                    AND (i.payload ->> 'value') COLLATE "C" ~ '^(?:0|[1-9][0-9]*)(?:\.[0-9]+)?$'
                    AND CASE WHEN jsonb_typeof(i.payload -> 'timestamp') = 'number' AND length(i.payload ->> 'timestamp') = 10 -- so it is whole
                             THEN to_timestamp((i.payload -> 'timestamp')::float8)
                             WHEN (i.payload ->> 'timestamp') COLLATE "C" ~ '^2[0-9]{3}-'
                                  '(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
                                  'T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]+)?(?:Z|\+00:00)$'
                             THEN (left(i.payload ->> 'timestamp', 19) || 'Z')::timestamptz
                        END <@ tstzrange(now() - interval '34 days', now() + interval '24 hours')) IS NOT TRUE)
         LIMIT 1;
        EXIT WHEN NOT FOUND;
        seen := seen || lane;
        IF coalesce((SELECT r.lanes -> lane ->> 'type' = 'stripe' FROM weir.relays r
                      WHERE r.lanes ? lane ORDER BY r.seen_at DESC LIMIT 1), lane = 'stripe') THEN
            lanes := lanes || lane;
        END IF;
    END LOOP;
    IF lanes IS NULL THEN
        RETURN NULL;
    END IF;
    SELECT i.subject_ref, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
      INTO unfit
      FROM inserted i
     WHERE i.exporter = ANY (lanes)
       AND i.quarantine_reason IS NULL
       AND weir.payload_problem(i.subject_kind, i.payload, now()) IS NOT NULL
     LIMIT 1;
    IF NOT FOUND THEN
        RETURN NULL; -- an UPDATE is dear even if it finds nothing
    ELSIF current_setting('weir.unfit', true) = 'refuse' THEN
        RAISE EXCEPTION 'weir.outbox: payload of %: %', left(unfit.subject_ref, 100), substr(unfit.problem, strpos(unfit.problem, ': ') + 2)
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                  DETAIL = 'The relay would quarantine it as ' || split_part(unfit.problem, ': ', 1) || '.',
                  HINT = 'Correct the payload where it is made. Nothing was enqueued.';
    END IF;
    WITH unfit AS MATERIALIZED (
        SELECT i.id, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
          FROM inserted i
         WHERE i.exporter = ANY (lanes)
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
    RETURN NULL;
END
$function$;
