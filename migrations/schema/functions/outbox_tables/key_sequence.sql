-- Returns the rising sequence that numbers the references of an outbox table's items. It is NULL unless they are built
-- from a primary key of one integer column, and moves may read that column's sequence.
CREATE OR REPLACE FUNCTION weir.key_sequence(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT q.seqrelid::regclass::text
  FROM pg_constraint k
  JOIN pg_attribute a ON a.attrelid = k.conrelid AND ARRAY[a.attnum] = k.conkey
  LEFT JOIN pg_attrdef d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
  JOIN pg_sequence q ON q.seqincrement > 0
   AND (pg_get_expr(d.adbin, d.adrelid) = format('nextval(%L::regclass)', q.seqrelid::regclass)
        OR q.seqrelid IN (SELECT objid FROM pg_depend -- an identity column's
                           WHERE (classid, refobjid, refobjsubid, deptype) = ('pg_class'::regclass, a.attrelid, a.attnum, 'i')))
  JOIN pg_class c ON c.oid = q.seqrelid
  JOIN pg_proc mover ON mover.oid = to_regproc('weir.move_searched')
 WHERE k.conrelid = to_regclass(entry.relation) AND k.contype = 'p' AND a.atttypid = ANY ('{int2,int4,int8}'::regtype[])
   AND NOT entry.settings ? 'key' AND entry.settings @? '$.items[*] ? (!exists(@.subject_ref))'
   AND has_schema_privilege(mover.proowner, c.relnamespace, 'USAGE') AND has_sequence_privilege(mover.proowner, q.seqrelid, 'SELECT')
$function$;
