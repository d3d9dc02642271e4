-- The parts that make a claim take the items that the previous statement of the same transaction has enqueued. That
-- statement leaves their ids in the setting weir.enqueued: see Store.ClaimEnqueued.

-- part: wanted_ids
:ids

-- part: wanted_ids when enqueued
-- The claim takes all of the lane's new items, or none if they are too many or too large. The server commits only after
-- it has sent the result, so the result must fit into the socket buffers. Otherwise a relay that freezes would keep the
-- transaction open, with the locks of the enqueuing statement. Apart from the texts measured here, a row has at most
-- 400 bytes.
(SELECT CASE WHEN count(*) <= :limit
              AND sum(400 + octet_length(concat(n.payload, n.tenant_key, n.subject_ref, n.destination_account, n.order_key,
                                                n.source, n.traceparent))) <= 65536
             THEN array_agg(n.id) END
   FROM weir.outbox n
  WHERE n.id = ANY (nullif(current_setting('weir.enqueued', true), '')::bigint[])
    AND n.exporter = :exporter)
