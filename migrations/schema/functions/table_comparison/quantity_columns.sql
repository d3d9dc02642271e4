-- Lists the columns of a followed table that may hold a quantity, and says whether the meter's value reads them, today
-- and by the earlier settings. flag is the column's bit in weir.compared_rows.filled.
CREATE OR REPLACE FUNCTION weir.quantity_columns(m weir.followed_meters)
 RETURNS TABLE(name text, flag bigint, is_number boolean, is_read boolean, was_read boolean)
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT attname::text, 1::bigint << (attnum % 63), atttypid <> ALL ('{json,jsonb}'::regtype[]),
       weir.mentions(m.mapping ->> 'value', attname::text COLLATE "default"),
       EXISTS (SELECT FROM jsonb_each(nullif(m.earlier -> 'columns', 'null'))
                WHERE (key = attname OR value = to_jsonb(attnum)) AND weir.mentions(m.earlier #>> '{mapping,value}', key))
  FROM pg_attribute
 WHERE attrelid = to_regclass(m.mapping ->> 'table') AND attnum > 0
   AND attgenerated <> 'v' -- reading a virtual column can fail
   AND atttypid = ANY ('{int2,int4,int8,numeric,float4,float8,json,jsonb}'::regtype[])
$function$;
