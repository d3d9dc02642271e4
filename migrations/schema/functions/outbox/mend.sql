-- Repairs the items among ids that have only one of their two rows. Compare in package audit finds them.
--
-- An outbox row without a row in weir.deliveries was inserted while the trigger didn't fire: by logical replication, or
-- in a session with session_replication_role = replica. It gets its delivery row. The item is quarantined if another
-- delivery has the same identity, or if it is over 23 hours old: the former database may then have sent it so long ago
-- that the provider has forgotten its identifier.
--
-- A delivery row without an outbox row has nothing to send, and is deleted.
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
        RAISE EXCEPTION 'a logical replication subscription is still copying weir''s tables' USING ERRCODE = 'object_in_use',
              HINT = 'The missing rows may still arrive. Wait until the copy is complete.';
    END IF;
    INSERT INTO weir.deliveries (id, identity_hash, exporter, state, quarantine_reason, order_key, source)
    SELECT o.id, o.free_hash, o.exporter,
           CASE WHEN o.reason IS NULL THEN 'pending' ELSE 'quarantined' END, o.reason,
           o.order_key, CASE WHEN o.order_key IS NULL THEN o.source ELSE coalesce(o.source, '') END
      FROM (SELECT *, CASE WHEN free_hash <> hash OR inserted_at < clock_timestamp() - interval '23 hours'
                           THEN coalesce(quarantine_reason, 'unstaged') ELSE quarantine_reason END AS reason
              FROM weir.outbox,
                   hashtextextended(encode(identity, 'hex'), 0) hash,
                   LATERAL (SELECT coalesce(max(identity_hash) + 1, hash) AS free_hash -- see weir.by_identity()
                              FROM weir.deliveries
                             WHERE identity_hash BETWEEN hash AND hash + 1000) f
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
    ), announced AS ( -- for the relay that counts items from the WAL: see weir.removals
        INSERT INTO weir.removals (removed)
        SELECT jsonb_object_agg(exporter, states)
          FROM (SELECT exporter, jsonb_object_agg(state, n) AS states FROM counted GROUP BY exporter) e
        HAVING count(*) > 0
    )
    SELECT coalesce(sum(n), 0) INTO removed FROM counted;
END
$function$;
