package bench

// The bounds of an enqueue are prototypes that do less than weir. Each has two tables of its own, with the columns and
// indexes of weir.outbox and weir.deliveries.

// bareOutbox checks nothing, and only copies each row into the second table.
const bareOutbox = `
CREATE TABLE weir.bench_items (LIKE weir.outbox INCLUDING ALL);
CREATE TABLE weir.bench_deliveries (LIKE weir.deliveries INCLUDING ALL) WITH (fillfactor = 40);
CREATE FUNCTION weir.bench_stage() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO weir.bench_deliveries (id, identity_hash, exporter, state)
    SELECT id, hashtextextended(encode(identity, 'hex'), 0), exporter, 'pending' FROM inserted;
    RETURN NULL;
END
$$;
CREATE TRIGGER stage AFTER INSERT ON weir.bench_items REFERENCING NEW TABLE AS inserted EXECUTE FUNCTION weir.bench_stage()`

// leanOutbox is the cheapest known way to make the checks that releases have promised. An ordinary row passes them in one
// query; only one with an optional column takes the row trigger, which sees what ON CONFLICT skips.
//
// It knows no holds, doesn't hold restored rows or notice two identities with one hash, and checks nothing in a replica's
// session. Only a small payload with a time in Unix seconds is ordinary. Of the others it doesn't refuse the large ones,
// nor invisible characters, or a producer's own id or time.
const leanOutbox = `
CREATE TABLE weir.bench_lean_items (LIKE weir.outbox INCLUDING ALL);
CREATE TABLE weir.bench_lean_deliveries (LIKE weir.deliveries INCLUDING ALL) WITH (fillfactor = 40);
CREATE FUNCTION weir.bench_lean_follow() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    highest bigint;
BEGIN
    SELECT id INTO highest FROM weir.bench_lean_items ORDER BY id DESC LIMIT 1;
    IF highest > pg_sequence_last_value('weir.bench_lean_items_id_seq') THEN
        PERFORM setval('weir.bench_lean_items_id_seq', highest);
    END IF;
    RETURN NULL;
END
$$;
CREATE FUNCTION weir.bench_lean_stage() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    INSERT INTO weir.bench_lean_deliveries (id, identity_hash, exporter, state, order_key, source)
    SELECT id, hashtextextended(encode(identity, 'hex'), 0), exporter, 'pending', order_key, source FROM inserted
        ON CONFLICT (identity_hash) WHERE open OR attention DO NOTHING; -- waits for a concurrent twin
    PERFORM FROM inserted i
      WHERE (id BETWEEN 1 AND pg_sequence_last_value('weir.bench_lean_items_id_seq')
             AND inserted_at BETWEEN statement_timestamp() AND clock_timestamp()
             AND concat_ws(' ', tenant_key, subject_ref, destination_account, mapping_version, exporter, mode) COLLATE "C"
                 ~ '^[!-~]+ [!-~]+ [!-~]* [!-~]+ [a-z][a-z0-9_]* (?:live|test)$'
             AND octet_length(exporter || mapping_version) <= 63
             AND octet_length(concat(tenant_key, subject_ref, destination_account)) <= 255
             AND subject_kind = 'usage' AND octet_length(payload::text) < 170 AND NOT payload ?| '{dimensions,cancel,original}'
             AND CASE WHEN payload @? 'strict $ ? (@.customer like_regex "^[!-~]+$" && @.meter like_regex "^[!-~]+$"
                                                   && @.value like_regex "^(?:0|[1-9][0-9]*)$" && @.timestamp > 0)'
                      THEN to_timestamp((payload -> 'timestamp')::float8) BETWEEN now() - interval '34 days' AND now() END) IS NOT TRUE
         OR EXISTS (SELECT FROM weir.bench_lean_items o WHERE o.identity = i.identity AND o.id <> i.id OFFSET 0)
         OR EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0);
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;

    UPDATE weir.bench_lean_items SET mode = mode WHERE id IN (SELECT id FROM inserted); -- fires well_formed
    IF EXISTS (SELECT FROM inserted i JOIN weir.bench_lean_items o ON o.identity = i.identity AND o.id <> i.id) THEN
        RAISE EXCEPTION 'an item is there with another payload' USING ERRCODE = 'WE001';
    END IF;
    UPDATE weir.bench_lean_deliveries
       SET state = 'quarantined', quarantine_reason = 'removed'
     WHERE id IN (SELECT id FROM inserted JOIN weir.removed_items USING (identity));
    UPDATE weir.bench_lean_deliveries
       SET state = 'quarantined', quarantine_reason = 'payload_invalid'
     WHERE id IN (SELECT id FROM inserted WHERE weir.payload_problem(subject_kind, payload) IS NOT NULL);
    RETURN NULL;
END
$$;
CREATE TRIGGER follow BEFORE INSERT ON weir.bench_lean_items EXECUTE FUNCTION weir.bench_lean_follow();
CREATE TRIGGER stage AFTER INSERT ON weir.bench_lean_items REFERENCING NEW TABLE AS inserted EXECUTE FUNCTION weir.bench_lean_stage();
CREATE TRIGGER unusual BEFORE INSERT ON weir.bench_lean_items FOR EACH ROW
    WHEN (coalesce(NEW.order_key, NEW.source, NEW.traceparent, NEW.quarantine_reason) IS NOT NULL) EXECUTE FUNCTION weir.check_outbox();
CREATE TRIGGER well_formed BEFORE UPDATE ON weir.bench_lean_items FOR EACH ROW EXECUTE FUNCTION weir.check_outbox()`

// strictOutbox is the cheapest known way to find out, by all of weir's rules, that a row is ordinary: one trigger does it,
// in the two queries that it needs anyway. It refuses every other row without saying why, so it has none of the rules.
const strictOutbox = `
CREATE TABLE weir.bench_strict_items (LIKE weir.outbox INCLUDING ALL);
CREATE TABLE weir.bench_strict_deliveries (LIKE weir.deliveries INCLUDING ALL) WITH (fillfactor = 40);
CREATE FUNCTION weir.bench_strict_refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not ordinary'; END $$;
CREATE FUNCTION weir.bench_strict_follow() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    highest bigint;
BEGIN
    SELECT id INTO highest FROM weir.bench_strict_items ORDER BY id DESC LIMIT 1;
    IF highest > pg_sequence_last_value('weir.bench_strict_items_id_seq') THEN
        RAISE 'not ordinary';
    END IF;
    RETURN NULL;
END
$$;
CREATE FUNCTION weir.bench_strict_stage() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    staged bigint;
BEGIN
    INSERT INTO weir.bench_strict_deliveries (id, identity_hash, exporter, state)
    SELECT id, hashtextextended(encode(identity, 'hex'), 0), exporter, 'pending'
      FROM inserted
     WHERE id BETWEEN 1 AND pg_sequence_last_value('weir.bench_strict_items_id_seq')
       AND inserted_at BETWEEN statement_timestamp() AND clock_timestamp()
       AND concat_ws(' ', exporter, mode, subject_kind, mapping_version, tenant_key, subject_ref, destination_account) COLLATE "C"
           ~ '^[a-z][a-z0-9_]* (?:live|test) usage(?: [!-~]+){3} [!-~]*$'
       AND octet_length(exporter || mapping_version) <= 63
       AND octet_length(concat(tenant_key, subject_ref, destination_account)) <= 255
       AND octet_length(payload::text) <= 1048576
       AND payload @? 'strict $ ? (@.customer like_regex "^[!-~]+$" && @.meter like_regex "^[!-~]+$")'
       AND NOT payload ?| '{dimensions,cancel,original}'
       AND length(concat(payload -> 'customer', payload -> 'meter')) <= 100
       AND (payload ->> 'value') COLLATE "C" ~ '^(?:0|[1-9][0-9]{0,8})(?:\.[0-9]{1,3})?$'
       AND CASE WHEN (payload -> 'timestamp')::text COLLATE "C" ~ '^[0-9]{10}$' THEN to_timestamp((payload -> 'timestamp')::float8)
                WHEN (payload ->> 'timestamp') COLLATE "C" ~ '^[0-9-]{10}T[0-9:.]+Z$' THEN (payload ->> 'timestamp')::timestamptz
           END BETWEEN now() - interval '816 hours' AND now() + interval '24 hours'
        ON CONFLICT (identity_hash) WHERE open OR attention DO NOTHING; -- waits for a concurrent twin
    GET DIAGNOSTICS staged = ROW_COUNT;
    PERFORM FROM inserted i
     HAVING count(*) > staged
         OR bool_or(EXISTS (SELECT FROM weir.bench_strict_items o WHERE o.identity = i.identity AND o.id <> i.id OFFSET 0)
                    OR EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)
                    OR EXISTS (SELECT FROM weir.holds h WHERE h.tenant_key = i.tenant_key COLLATE "C" OFFSET 0));
    IF FOUND THEN
        RAISE 'not ordinary';
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER follow BEFORE INSERT ON weir.bench_strict_items EXECUTE FUNCTION weir.bench_strict_follow();
CREATE TRIGGER stage AFTER INSERT ON weir.bench_strict_items REFERENCING NEW TABLE AS inserted EXECUTE FUNCTION weir.bench_strict_stage();
CREATE TRIGGER unusual BEFORE INSERT ON weir.bench_strict_items FOR EACH ROW
    WHEN (coalesce(NEW.order_key, NEW.source, NEW.traceparent, NEW.quarantine_reason) IS NOT NULL OR NEW.subject_kind = 'window'
          OR current_setting('session_replication_role') = 'replica') EXECUTE FUNCTION weir.bench_strict_refuse();
CREATE TRIGGER by_hand AFTER INSERT ON weir.bench_strict_deliveries WHEN (pg_trigger_depth() = 0) EXECUTE FUNCTION weir.bench_strict_refuse()`
