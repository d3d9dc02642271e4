-- Updates weir.attention for an item that waits for an operator, or that did until this update.
CREATE OR REPLACE FUNCTION weir.move_attention(delivery weir.deliveries)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    DELETE FROM weir.attention WHERE id = delivery.id;
    IF delivery.open THEN
        PERFORM nextval('weir.reopenings'); -- see weir.item_epoch()
    ELSIF delivery.attention THEN
        PERFORM weir.add_attention(o, delivery.state,
                            coalesce(delivery.quarantine_reason, replace(split_part(delivery.last_error, ':', 1), ' ', '_')))
           FROM weir.outbox o
          WHERE o.id = delivery.id;
    END IF;
END
$function$;
