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
