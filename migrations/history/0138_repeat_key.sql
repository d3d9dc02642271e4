ALTER TABLE weir.deliveries ADD COLUMN IF NOT EXISTS inherited boolean;
COMMIT;

-- Lets the next statement change a hash. The function from the source replaces this one.
CREATE OR REPLACE FUNCTION weir.refuse_transition()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog'
AS $function$
BEGIN
    IF NEW.identity_hash IS DISTINCT FROM OLD.identity_hash AND NEW.state = OLD.state THEN
        RETURN NULL;
    END IF;
    RAISE EXCEPTION 'weir.deliveries: no transition of item % from % (said to be %) to %',
                    OLD.id, OLD.state, coalesce(NEW.from_state, 'none'), NEW.state
        USING ERRCODE = 'restrict_violation',
              HINT = 'Use weir''s commands; each update sets from_state to the state that it leaves.';
END
$function$;

-- Gives each item the hash of its identity, and commits after every 10,000 items.
DO $batches$
DECLARE
    done    bigint := 0;
    last    bigint;
    item    record;
    changed boolean;
    callers text;
    alone   boolean;
BEGIN
    -- A script with --single-transaction, or a pooler, runs this statement where it can't commit.
    GET DIAGNOSTICS callers = PG_CONTEXT;
    alone := strpos(callers, E'\n') = 0 AND statement_timestamp() = transaction_timestamp();
    LOOP
        SELECT max(id) INTO last FROM (SELECT id FROM weir.deliveries WHERE id > done ORDER BY id LIMIT 10000) page;
        EXIT WHEN last IS NULL;
        changed := false;
        FOR item IN
            SELECT d.id, hash
              FROM weir.deliveries d
              JOIN weir.outbox o USING (id), hashtextextended(encode(o.identity, 'hex'), 0) hash
             WHERE d.id > done AND d.id <= last AND o.id > done AND o.id <= last
               AND (d.identity_hash BETWEEN hash AND hash + 3) IS NOT TRUE
             ORDER BY d.id
        LOOP
            UPDATE weir.deliveries
               SET identity_hash = coalesce((SELECT identity_hash + 1 FROM weir.deliveries
                                              WHERE identity_hash BETWEEN item.hash AND item.hash + 1000
                                              ORDER BY identity_hash DESC LIMIT 1), item.hash),
                   inherited = coalesce(inherited, nullif(identity_hash IS NULL, false))
             WHERE id = item.id;
            changed := true;
        END LOOP;
        IF changed THEN -- a relay takes these updates for transitions, so it must count again
            UPDATE weir.checkpoints SET inexact = true;
        END IF;
        IF alone THEN
            COMMIT;
        END IF;
        done := last;
    END LOOP;
END
$batches$;

DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_repeat_key;
CREATE UNIQUE INDEX CONCURRENTLY outbox_repeat_key ON weir.outbox (
        (coalesce("left"("substring"((payload ->> 'timestamp') COLLATE "C", '^[-0-9T:]+'), 19), "left"(subject_ref, 48)) COLLATE "C"),
        substr(sha256(identity || decode(replace(CASE
        WHEN (payload::text COLLATE "C") ~ '\.[0-9]*0[],}]' THEN regexp_replace(payload::text COLLATE "C",
        '("(?:[^"\\]|\\.)*")|\.0+(?![0-9])|(\.[0-9]*[1-9])0+(?![0-9])', '\1\2', 'g') ELSE payload::text END, chr(92),
        repeat(chr(92), 2)), 'escape')), 1, 16));
