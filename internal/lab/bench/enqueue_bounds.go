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

// leanOutbox keeps what no release can give up: it names the rule that a row breaks, refuses a changed payload, and
// holds an item that was removed. An ordinary row passes all three in one query, without a row trigger.
//
// It doesn't vet payloads, check names, sizes or the sequence, or hold restored rows. It doesn't look at rows that ON
// CONFLICT skips or notice two identities with one hash, and it runs with the caller's rights and search_path.
const leanOutbox = `
CREATE TABLE weir.bench_lean_items (LIKE weir.outbox INCLUDING ALL);
CREATE TABLE weir.bench_lean_deliveries (LIKE weir.deliveries INCLUDING ALL) WITH (fillfactor = 40);
CREATE FUNCTION weir.bench_lean_stage() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO weir.bench_lean_deliveries (id, identity_hash, exporter, state)
    SELECT id, hashtextextended(encode(identity, 'hex'), 0), exporter, 'pending' FROM inserted
        ON CONFLICT (identity_hash) WHERE open OR attention DO NOTHING; -- waits for a concurrent twin
    PERFORM FROM inserted i
      WHERE (id > 0 AND inserted_at BETWEEN '2000-01-01Z' AND '2999-12-31Z'
             AND mode = ANY ('{live,test}') AND exporter ~ '^[a-z][a-z0-9_]*$' AND subject_kind <> 'window'
             AND jsonb_typeof(payload) = 'object'
             AND coalesce(order_key, source, traceparent, quarantine_reason) IS NULL
             AND '' <> ALL (ARRAY[tenant_key, subject_kind, subject_ref, mapping_version])
             AND octet_length(concat(exporter, subject_kind, mapping_version)) <= 63
             AND octet_length(concat(tenant_key, subject_ref, destination_account)) <= 255
             AND concat(tenant_key, subject_kind, subject_ref, destination_account, mapping_version) NOT LIKE E'%\x1f%') IS NOT TRUE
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
    RETURN NULL;
END
$$;
CREATE TRIGGER stage AFTER INSERT ON weir.bench_lean_items REFERENCING NEW TABLE AS inserted EXECUTE FUNCTION weir.bench_lean_stage();
CREATE TRIGGER well_formed BEFORE UPDATE ON weir.bench_lean_items FOR EACH ROW EXECUTE FUNCTION weir.check_outbox()`
