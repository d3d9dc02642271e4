-- +goose Up

-- Counts the times that an older item has become open: see weir.item_epoch().
CREATE SEQUENCE weir.reopenings;

-- +goose StatementBegin
-- Keeps weir.attention in step with weir.deliveries. A row without a reason gets its error from
-- weir.check_deliveries(), which runs later.
CREATE OR REPLACE FUNCTION weir.attend()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.attend() belongs to weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_OP = 'TRUNCATE' THEN
        DELETE FROM weir.attention;
        RETURN NULL;
    ELSIF NEW.open THEN
        PERFORM nextval('weir.reopenings'); -- see weir.item_epoch()
    ELSIF current_setting('weir.attended', true) = NEW.id::text THEN -- by weir.quarantine_item()
        RETURN NULL;
    END IF;
    DELETE FROM weir.attention WHERE id = coalesce(NEW.id, OLD.id);
    IF NEW.attention THEN
        INSERT INTO weir.attention
        SELECT o.id, o.inserted_at, NEW.exporter, NEW.state,
               coalesce(NEW.quarantine_reason, replace(split_part(NEW.last_error, ':', 1), ' ', '_'), ''),
               o.tenant_key, o.subject_ref, o.source, o.order_key,
               o.payload ->> 'customer', coalesce(o.payload ->> 'meter', o.payload ->> 'feature')
          FROM weir.outbox o
         WHERE o.id = NEW.id;
    END IF;
    RETURN NULL;
END
$function$;

-- Raises what is wrong with the id, time, names or size of a new row of weir.outbox.
CREATE OR REPLACE FUNCTION weir.check_item(item record)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
    flaw   record;
BEGIN
    -- Ids and times are the database's. Only who owns the schema may bring others, to restore rows.
    IF (item.id > (SELECT last_value FROM weir.outbox_id_seq)
        OR item.inserted_at NOT BETWEEN now() - interval '1 minute' AND clock_timestamp() + interval '1 minute')
       AND NOT pg_has_role(caller, (SELECT relowner FROM pg_class WHERE oid = 'weir.outbox'::regclass), 'MEMBER') THEN
        RAISE EXCEPTION 'weir.outbox: id and inserted_at are given by the database'
            USING ERRCODE = 'insufficient_privilege', HINT = 'Leave both columns out.';
    END IF;
    IF item.inserted_at < now() - interval '1 minute' THEN
        PERFORM nextval('weir.reopenings'); -- a restored row may have an old id: see weir.item_epoch()
    END IF;
    SELECT name, weir.flaw(value) AS why
      INTO flaw
      FROM (VALUES ('tenant_key', item.tenant_key), ('subject_kind', item.subject_kind), ('subject_ref', item.subject_ref),
                   ('destination_account', item.destination_account), ('mapping_version', item.mapping_version),
                   ('order_key', item.order_key), ('source', item.source)) t (name, value)
     WHERE weir.flaw(value) IS NOT NULL
     LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.outbox: % %', flaw.name, flaw.why
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = flaw.name,
                  DETAIL = format('%s is %s.', flaw.name, to_json(left(to_jsonb(item) ->> flaw.name, 100))),
                  HINT = 'Names of items are compared byte by byte: clean the text where it comes from.';
    END IF;
    IF octet_length(item.payload::text) > 1048576 THEN
        RAISE EXCEPTION 'weir.outbox: payload has % bytes as text, at most 1048576 fit', octet_length(item.payload::text)
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                  DETAIL = format('subject_ref is %s.', to_json(left(item.subject_ref, 100))),
                  HINT = 'Keep in it what the provider is told, and nothing else.';
    END IF;
END
$function$;

-- Returns the highest id that an item has drawn, and the transactions that may still open an item up to that id without
-- changing the epoch. A transaction locks a sequence before it draws from it, and until its commit is visible. So the
-- locks are read last. Long transactions that enqueue nothing have no such lock.
--
-- highest is 0 if ids aren't drawn here, or not in their order.
CREATE OR REPLACE FUNCTION weir.drawn_ids(OUT epoch text, OUT highest bigint, OUT writers text[])
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
BEGIN
    epoch := weir.item_epoch();
    highest := (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq);
    IF pg_is_in_recovery()
       OR EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = 'weir.deliveries'::regclass)
       OR EXISTS (SELECT FROM pg_sequence WHERE seqrelid = 'weir.outbox_id_seq'::regclass AND seqcache > 1) THEN
        highest := 0;
    END IF;
    writers := ARRAY(
        SELECT CASE WHEN pid IS NULL THEN 'prepared' ELSE virtualtransaction END
          FROM pg_locks
         WHERE relation IN ('weir.outbox_id_seq'::regclass, 'weir.reopenings'::regclass)
           AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
           AND mode = 'RowExclusiveLock');
END
$function$;
REVOKE ALL ON ROUTINE weir.drawn_ids() FROM PUBLIC;

-- Changes before an item becomes open in any other way than with a newly drawn id. While it stays the same, a relay
-- needn't look again where it has found all items settled: see machine/bookmark.go.
--
-- Whoever opens such an item first draws from the sequence weir.reopenings, which others see before the commit.
CREATE OR REPLACE FUNCTION weir.item_epoch()
 RETURNS text
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN concat_ws(' ',
        (SELECT concat_ws(' ', tableoid, last_value, is_called) FROM weir.reopenings),
        pg_relation_filepath('weir.deliveries'),                     -- another database, a restored dump, TRUNCATE
        extract(epoch FROM pg_postmaster_start_time()),              -- another server, a restored backup
        extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time())); -- a crash, which may undo asynchronous commits
END
$function$;
REVOKE ALL ON ROUTINE weir.item_epoch() FROM PUBLIC;

-- Mends what Compare of package machine finds among ids. Outbox rows without a delivery came in past the trigger: by a
-- subscription, or as a replica. They get one; those that an earlier home may have sent so long ago that the provider
-- has forgotten it are held, and so are those whose identity has a delivery. Deliveries without an outbox row have
-- nothing to send, and go.
CREATE OR REPLACE FUNCTION weir.mend(ids bigint[], OUT staged bigint, OUT removed bigint)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF EXISTS (SELECT FROM pg_subscription_rel
                WHERE srrelid IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass) AND srsubstate <> 'r') THEN
        RAISE EXCEPTION 'a subscription is still copying weir''s tables' USING ERRCODE = 'object_in_use',
              HINT = 'What is missing may be on its way: wait until it has come.';
    END IF;
    INSERT INTO weir.deliveries (id, identity_hash, exporter, state, quarantine_reason, order_key, source)
    SELECT o.id, hashtextextended(encode(o.identity, 'hex'), CASE WHEN o.taken THEN o.id ELSE 0 END), o.exporter,
           CASE WHEN o.reason IS NULL THEN 'pending' ELSE 'quarantined' END, o.reason,
           o.order_key, CASE WHEN o.order_key IS NULL THEN o.source ELSE coalesce(o.source, '') END
      FROM (SELECT *, CASE WHEN taken OR inserted_at < clock_timestamp() - interval '23 hours'
                           THEN coalesce(quarantine_reason, 'unstaged') ELSE quarantine_reason END AS reason
              FROM weir.outbox,
                   LATERAL (SELECT EXISTS (SELECT FROM weir.deliveries
                                            WHERE identity_hash = hashtextextended(encode(identity, 'hex'), 0)) AS taken) t
             WHERE id = ANY (ids)) o
     WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = o.id)
     ORDER BY o.id
        ON CONFLICT (id) DO NOTHING;
    GET DIAGNOSTICS staged = ROW_COUNT;
    IF staged > 0 THEN
        PERFORM nextval('weir.reopenings'); -- see weir.item_epoch()
    END IF;
    WITH gone AS (
        DELETE FROM weir.deliveries d
         WHERE d.id = ANY (ids)
           AND NOT EXISTS (SELECT FROM weir.outbox o WHERE o.id = d.id)
     RETURNING d.exporter, d.state
    ), counted AS (
        SELECT exporter, state, count(*) AS n FROM gone GROUP BY exporter, state
    ), announced AS ( -- to whoever counts what the log says
        INSERT INTO weir.removals (removed)
        SELECT jsonb_object_agg(exporter, states)
          FROM (SELECT exporter, jsonb_object_agg(state, n) AS states FROM counted GROUP BY exporter) e
        HAVING count(*) > 0
    )
    SELECT coalesce(sum(n), 0) INTO removed FROM counted;
END
$function$;

DO $$
DECLARE
    relay regrole;
BEGIN
    FOR relay IN SELECT DISTINCT grantee FROM pg_class, aclexplode(relacl)
                  WHERE oid = 'weir.checkpoints'::regclass AND privilege_type = 'INSERT' AND grantee NOT IN (0, relowner) LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.item_epoch, weir.drawn_ids TO %s', relay);
    END LOOP;
END
$$;
-- +goose StatementEnd
