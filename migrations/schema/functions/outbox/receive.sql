-- Records that a consumer is handling a message, and returns true unless that consumer has handled it before. Raises an
-- error if the same message_id came with different content before.
CREATE OR REPLACE FUNCTION weir.receive(consumer text, message_id text, content bytea)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
BEGIN
    INSERT INTO weir.inbox (consumer, message_id, digest) VALUES (receive.consumer, receive.message_id, sha256(content))
        ON CONFLICT DO NOTHING;
    IF FOUND THEN
        RETURN true;
    END IF;
    IF EXISTS (SELECT FROM weir.inbox i WHERE i.consumer = receive.consumer AND i.message_id = receive.message_id AND i.digest <> sha256(content)) THEN
        RAISE EXCEPTION 'weir.receive: % has handled message % with other content', consumer, message_id
            USING ERRCODE = 'WR001', HINT = 'The sender''s database may have lost commits. Compare both messages, and correct the effect.';
    END IF;
    RETURN false;
END
$function$;
