-- +goose NO TRANSACTION
-- +goose Up

ALTER TABLE weir.deliveries ADD COLUMN IF NOT EXISTS inherited boolean;

-- Items are to be found by identity_hash alone. Those of release 0.1.0 have none, and a few have one with another seed.
-- Setting it is no transition. Disabling the trigger would keep producers waiting, so its function allows that for now.
-- +goose StatementBegin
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
-- +goose StatementEnd

-- +goose StatementBegin
DO $$
DECLARE
    done    bigint := 0;
    last    bigint;
    item    record;
    changed boolean;
    callers text;
BEGIN
    GET DIAGNOSTICS callers = PG_CONTEXT; -- the script of weir migrate sql runs this inside a block, where it can't commit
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
        IF strpos(callers, E'\n') = 0 THEN
            COMMIT;
        END IF;
        done := last;
    END LOOP;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Refuses an update of weir.deliveries that isn't a transition of the state machine.
CREATE OR REPLACE FUNCTION weir.refuse_transition()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog'
AS $function$
BEGIN
    RAISE EXCEPTION 'weir.deliveries: no transition of item % from % (said to be %) to %',
                    OLD.id, OLD.state, coalesce(NEW.from_state, 'none'), NEW.state
        USING ERRCODE = 'restrict_violation',
              HINT = 'Use weir''s commands; each update sets from_state to the state that it leaves.';
END
$function$;
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_repeat_key;
-- What a producer's ON CONFLICT DO NOTHING passes over in silence is a conflict with any unique index of weir.outbox. So this
-- one knows only exact repeats. That an identity has one payload is kept by weir.deliveries, which that clause doesn't reach.
--
-- The hash is SHA-256, since anybody can make payloads that collide in jsonb's own. Payloads that jsonb calls equal differ
-- in nothing but the zeros at the end of a number (1.50), which are taken off. The expression stands here in full, since a
-- producer may not execute functions of the schema.
--
-- The first column keeps new entries together on a few pages, and so saves the WAL an image of a page for each. It is the
-- payload's time up to the second, or else the reference, which often counts upwards. It is the same for equal payloads.
CREATE UNIQUE INDEX CONCURRENTLY outbox_repeat_key ON weir.outbox (
        (coalesce("left"("substring"((payload ->> 'timestamp') COLLATE "C", '^[-0-9T:]+'), 19), "left"(subject_ref, 48)) COLLATE "C"),
        substr(sha256(identity || decode(replace(CASE
        WHEN (payload::text COLLATE "C") ~ '\.[0-9]*0[],}]' THEN regexp_replace(payload::text COLLATE "C",
        '("(?:[^"\\]|\\.)*")|\.0+(?![0-9])|(\.[0-9]*[1-9])0+(?![0-9])', '\1\2', 'g') ELSE payload::text END, chr(92),
        repeat(chr(92), 2)), 'escape')), 1, 16));

-- +goose Down

DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_repeat_key;

-- The earlier schema knows the items of release 0.1.0 by their lack of a hash, and asks only the oldest.
-- +goose StatementBegin
DO $$
BEGIN
    IF EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'weir.deliveries'::regclass AND attname = 'inherited') THEN
        IF (SELECT inherited FROM weir.deliveries ORDER BY id LIMIT 1) THEN
            ALTER TABLE weir.deliveries DISABLE TRIGGER transition;
            UPDATE weir.deliveries SET identity_hash = NULL WHERE id = (SELECT min(id) FROM weir.deliveries);
            ALTER TABLE weir.deliveries ENABLE TRIGGER transition;
            UPDATE weir.checkpoints SET inexact = true;
        END IF;
        ALTER TABLE weir.deliveries DROP COLUMN inherited;
    END IF;
END
$$;
-- +goose StatementEnd
