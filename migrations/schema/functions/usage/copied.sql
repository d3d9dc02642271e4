-- Tells a copied row from one that was written here, in a generated column. Postgres computes such a column when it
-- writes the row, and neither a dump nor a subscription brings its value along. pg_upgrade, a standby and a backup do:
-- they keep the bytes of the table.
--
-- It isn't immutable, as a generated column demands: its value changes whenever the row is written, and that's the point.
CREATE OR REPLACE FUNCTION weir.copied(written_at timestamp with time zone)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$SELECT written_at <> now()$function$;
