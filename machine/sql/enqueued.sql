-- The parts with which a claim takes the items that the statement before it has enqueued, in the same transaction. That
-- statement leaves their ids in the setting weir.enqueued: see Store.ClaimEnqueued.

-- part: wanted_ids
:ids

-- part: wanted_ids when enqueued
-- It takes all of the lane's items or none. The commit comes after the result, so the result must fit into the buffers of
-- the sockets. Otherwise a relay that freezes would keep the locks of the other statement. A row has 400 bytes besides
-- these texts, at most.
(SELECT CASE WHEN count(*) <= :limit
              AND sum(400 + octet_length(concat(n.payload, n.tenant_key, n.subject_ref, n.destination_account, n.order_key,
                                                n.source, n.traceparent))) <= 65536
             THEN array_agg(n.id) END
   FROM weir.outbox n
  WHERE n.id = ANY (nullif(current_setting('weir.enqueued', true), '')::bigint[])
    AND n.exporter = :exporter)
