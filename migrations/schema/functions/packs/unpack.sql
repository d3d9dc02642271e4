-- Puts some packed items back into weir.outbox and weir.deliveries, where every transition is possible, and returns how many.
-- A later row with an item's identity makes room for it: that could never be sent, and weir.operations keeps its payload.
CREATE OR REPLACE FUNCTION weir.unpack(identities bytea[])
 RETURNS integer
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    named   bigint[] := ARRAY(SELECT weir.packed_id(i) FROM unnest(identities) i);
    k       record;
    duplicate    record;
    members weir.packed_items[];
    ids     bigint[];
    waiting integer;
    staged  jsonb;
    brought integer := 0;
BEGIN
    FOR k IN SELECT id, exporter FROM weir.packs
              WHERE leader = ANY (ARRAY(SELECT leader FROM weir.leaders(named)))
              ORDER BY id + 0
                FOR UPDATE
    LOOP
        SELECT array_agg(p), array_agg(p.id), count(*) - count(p.confirmed_at)
          INTO members, ids, waiting
          FROM weir.packed_items p
         WHERE p.pack = k.id
           AND p.id IN (SELECT unnest(named)) IS TRUE;
        CONTINUE WHEN ids IS NULL;
        FOR duplicate IN SELECT o.id, o.payload, d.state, m.id AS original
                      FROM unnest(members) m, weir.by_identity(m.identity) o,
                           LATERAL (SELECT state FROM weir.deliveries WHERE id = o.id FOR UPDATE) d
        LOOP
            PERFORM weir.announce(k.exporter, jsonb_build_object(duplicate.state, 1));
            INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
            VALUES ('weir', 'abandon', duplicate.id, duplicate.state, duplicate.state,
                    left(format('it repeated item %s, with the payload %s', duplicate.original, duplicate.payload), 2000));
            WITH state AS (DELETE FROM weir.deliveries WHERE id = duplicate.id)
            DELETE FROM weir.outbox WHERE id = duplicate.id;
        END LOOP;
        UPDATE weir.packs
           SET id_steps = ARRAY(SELECT CASE WHEN id + step <> ALL (ids) THEN step END FROM unnest(id_steps) step),
               items = items - cardinality(ids),
               unconfirmed = unconfirmed - waiting,
               total = NULL
         WHERE id = k.id;
        DELETE FROM weir.packs WHERE id = k.id AND items = 0;
        PERFORM weir.announce(k.exporter, jsonb_build_object('packed_accepted', -waiting,
                                                             'packed_confirmed', waiting - cardinality(ids)));
        INSERT INTO weir.outbox (id, tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, mapping_version,
                                 payload, order_key, source, traceparent, inserted_at, row_created_at)
        OVERRIDING SYSTEM VALUE
        SELECT id, tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, mapping_version,
               payload, order_key, source, traceparent, inserted_at, row_created_at
          FROM unnest(members);
        -- The triggers have staged them like restored rows.
        WITH gone AS (
            DELETE FROM weir.deliveries WHERE id = ANY (ids)
            RETURNING id, identity_hash, state, order_key, source
        ), states AS (
            INSERT INTO weir.deliveries (id, identity_hash, exporter, order_key, source, state, from_state, attempts, lease_token,
                                         next_attempt_at, first_attempt_at, accepted_at, confirmed_at, cleared_at, provider_ref,
                                         last_error, mapping_id, streamed)
            SELECT id, g.identity_hash, exporter, g.order_key, g.source, i.state, from_state, attempts, lease_token,
                   next_attempt_at, first_attempt_at, accepted_at, confirmed_at, cleared_at, provider_ref,
                   last_error, mapping_id, streamed
              FROM gone g JOIN unnest(members) i USING (id)
        )
        SELECT jsonb_object_agg(state, n) INTO staged FROM (SELECT state, count(*) AS n FROM gone GROUP BY state) s;
        PERFORM weir.announce(k.exporter, staged);
        brought := brought + cardinality(ids);
    END LOOP;
    RETURN brought;
END
$function$;
