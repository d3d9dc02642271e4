-- Lists the triggers that weir.guard has created for a view, with their clones on partitions.
CREATE OR REPLACE FUNCTION weir.guards(view text)
 RETURNS TABLE(id oid, relation regclass, name name, job text, cloned boolean, enabled boolean)
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
#variable_conflict use_column
BEGIN -- PL/pgSQL keeps the plan, which costs more than running it
RETURN QUERY
SELECT t.oid, t.tgrelid::regclass, t.tgname, split_part(t.tgname, '_', 2), t.tgparentid <> 0, t.tgenabled IN ('O', 'A')
  FROM pg_depend d
  JOIN pg_trigger t ON t.oid = d.objid
 WHERE d.refclassid = 'pg_proc'::regclass AND d.classid = 'pg_trigger'::regclass
   AND d.refobjid IN (to_regprocedure('weir.note_escape()'), to_regprocedure('weir.mark_final()'))
   AND split_part(encode(t.tgargs, 'escape'), E'\\000', 1) = view;
END
$function$;
