-- Reports whether the value or the filter of a mapping depends on when a row is read.
CREATE OR REPLACE FUNCTION weir.reads_clock(mapping jsonb)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT (mapping ->> 'value') || ' ' || (mapping ->> 'where')
       ~* '\m(now|age|(clock|statement|transaction)_timestamp|current_setting)\s*\(|\m(current_(date|time|timestamp)|localtime(stamp)?)\M'
$function$;
