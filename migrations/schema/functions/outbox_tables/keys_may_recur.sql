-- Reports whether a new row of an outbox table may get the reference of an old one: it comes from a primary key with a
-- number, which a sequence may give again.
CREATE OR REPLACE FUNCTION weir.keys_may_recur(entry weir.outbox_tables)
 RETURNS boolean
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT NOT entry.settings ? 'key'
       AND EXISTS (SELECT FROM weir.primary_key_columns(to_regclass(entry.relation))
                    WHERE type IN ('smallint', 'integer', 'bigint', 'numeric'))
$function$;
