-- Reports whether a type is citext, or a domain or an array of it.
CREATE OR REPLACE FUNCTION weir.is_citext(type oid)
 RETURNS boolean
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT EXISTS (SELECT FROM pg_type t JOIN pg_type base ON base.oid IN (t.oid, t.typbasetype, t.typelem)
                WHERE t.oid = type AND base.typname = 'citext')
$function$;
