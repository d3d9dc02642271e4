-- Enqueues a row that is inserted into the view weir.new_items, with the caller's rights. Two things are for ORMs. NULL
-- stands for a column's default, since they write NULL for each field that isn't set. And a duplicate returns the id of
-- the existing item, since they expect one result for each row that they insert.
CREATE OR REPLACE FUNCTION weir.enqueue_row()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF num_nonnulls(NEW.id, NEW.identity, NEW.due_at, NEW.row_created_at) > 0 THEN
        RAISE EXCEPTION 'weir.new_items: id, identity, due_at and row_created_at are set by weir'
            USING ERRCODE = 'generated_always', HINT = 'Leave them out, or NULL. Your own id of the event is subject_ref.';
    END IF;
    NEW.subject_kind := coalesce(NEW.subject_kind, 'usage');
    NEW.exporter := coalesce(NEW.exporter, 'stripe');
    NEW.destination_account := coalesce(NEW.destination_account, '');
    NEW.mapping_version := coalesce(NEW.mapping_version, '1');
    NEW.id := weir.enqueue(NEW.tenant_key, NEW.subject_ref, NEW.mode, NEW.mapping_version, NEW.payload, NEW.subject_kind,
                           NEW.exporter, NEW.destination_account, NEW.order_key, NEW.source, NEW.traceparent,
                           NEW.quarantine_reason);
    NEW.identity := weir.identity(NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.exporter, NEW.destination_account,
                                  NEW.mode, NEW.mapping_version);
    NEW.inserted_at := clock_timestamp(); -- some ORMs send their own clock's time, which isn't stored
    RETURN NEW;
END
$function$;
