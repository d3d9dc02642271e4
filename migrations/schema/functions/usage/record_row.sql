-- Records a row of weir.new_usage, with the caller's rights. It returns a repeat too, as weir.enqueue_row() does.
CREATE OR REPLACE FUNCTION weir.record_row()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    NEW.source := coalesce(NEW.source, '');
    NEW.dimensions := coalesce(NEW.dimensions, '{}');
    PERFORM weir.record_usage(NEW.tenant_key, NEW.meter, NEW.value, NEW.event_id, NEW.at, NEW.dimensions, NEW.key, NEW.source);
    NEW.at := coalesce(NEW.at, now());
    RETURN NEW;
END
$function$;
