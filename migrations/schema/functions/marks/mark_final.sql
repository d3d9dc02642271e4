-- The trigger that gives a row the mark 1 until it is final, and then the id of the transaction that has made it so.
-- No transaction has the id 1. Its arguments are the view and the mark's column.
CREATE OR REPLACE FUNCTION weir.mark_final()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    marked xid8;
BEGIN
    EXECUTE format('SELECT coalesce(($1).%1$I, ($2).%1$I)', TG_ARGV[1]) INTO marked USING OLD, NEW;
    marked := CASE WHEN marked <= '1' THEN pg_current_xact_id() WHEN TG_OP = 'INSERT' THEN '1' ELSE marked END;
    RETURN jsonb_populate_record(NEW, jsonb_build_object(TG_ARGV[1], marked::text));
END
$function$;
