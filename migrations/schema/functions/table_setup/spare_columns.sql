-- Lists the columns of a table in their order, with NULL in place of each that billing needs: those that a view of
-- weir's reads, and those that identify a row. A restorable row also needs what it takes to insert it again.
CREATE OR REPLACE FUNCTION weir.spare_columns(view text, relation regclass, restorable boolean)
 RETURNS name[]
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_hashjoin TO 'off'
 SET enable_mergejoin TO 'off'
AS $function$
DECLARE
    readers weir.views[] := ARRAY(SELECT v FROM weir.views v WHERE v.view = spare_columns.view OR v.tables && ARRAY[relation, pg_partition_root(relation)]);
    behind  oid[] := ARRAY(SELECT unnest(tables) FROM unnest(readers) UNION SELECT relation);
    needed  name[] := ARRAY(SELECT unnest(columns || mark) FROM unnest(readers));
    key     oid := (SELECT indexrelid FROM pg_index -- the primary key, or one as good that holds no text
                     WHERE indrelid = relation AND (indisprimary OR indisunique AND indpred IS NULL AND indexprs IS NULL AND NOT EXISTS (
                           SELECT FROM pg_attribute WHERE attrelid = relation AND attnum = ANY (indkey) AND (NOT attnotnull OR attcollation <> 0)))
                     ORDER BY indisprimary DESC, indexrelid LIMIT 1);
    keyed   boolean := key IS NOT NULL;
BEGIN
    needed := needed || ARRAY( -- weir.views learns of a new or renamed column only with the next pass
        SELECT unnest(t.columns) FROM unnest(readers) r, weir.tables_behind(r.view, r.mark) t WHERE t.top
         UNION ALL
        SELECT attname
          FROM pg_index
          JOIN pg_attribute ON attrelid = relation AND attnum = ANY (indkey)
         WHERE indrelid = relation AND (indexrelid = key OR indisunique AND NOT keyed AND indpred IS NULL AND indexprs IS NULL)
         UNION ALL
        SELECT attname
          FROM pg_attribute
          LEFT JOIN pg_attrdef e ON adrelid = relation AND adnum = attnum
         WHERE attrelid = relation AND NOT keyed -- the ids that a sequence or a default gives out
           AND (attidentity <> '' OR atthasdef AND atttypid = 'uuid'::regtype OR EXISTS (
                SELECT FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = e.oid AND refclassid = 'pg_class'::regclass AND refobjid <> relation)));
    IF restorable THEN
        needed := needed || ARRAY(
            SELECT attname -- constraints, unique indexes, policies and the condition for final rows
              FROM pg_depend d
              JOIN pg_attribute ON attrelid = d.refobjid AND attnum = d.refobjsubid
             WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = ANY (behind) AND d.refobjsubid > 0
               AND CASE d.classid
                   WHEN 'pg_constraint'::regclass THEN (SELECT contype <> 'n' FROM pg_constraint WHERE oid = d.objid)
                   WHEN 'pg_class'::regclass THEN (SELECT indisunique FROM pg_index WHERE indexrelid = d.objid)
                   WHEN 'pg_trigger'::regclass THEN (SELECT tgfoid = 'weir.mark_final'::regproc FROM pg_trigger WHERE oid = d.objid)
                   ELSE d.classid = 'pg_policy'::regclass END
             UNION ALL
            SELECT attname -- partition keys
              FROM pg_depend d
              JOIN pg_attribute ON attrelid = d.objid AND attnum = d.objsubid
             WHERE d.classid = 'pg_class'::regclass AND d.objid = ANY (behind) AND d.objsubid > 0 AND d.deptype = 'i'
             UNION ALL
            SELECT attname -- a trigger of the application's may compute the usage from them
              FROM pg_trigger t
              JOIN pg_proc p ON p.oid = t.tgfoid AND p.pronamespace <> 'weir'::regnamespace
              JOIN pg_attribute ON attrelid = relation AND attnum > 0 AND strpos(lower(p.prosrc || encode(t.tgargs, 'escape')), lower(attname)) > 0
             WHERE t.tgrelid = ANY (behind) AND t.tgtype & 7 = 7 -- BEFORE INSERT FOR EACH ROW
             UNION ALL
            SELECT attname
              FROM pg_attribute
             WHERE attrelid = relation AND attnum > 0 AND attnotnull AND NOT atthasdef AND weir.blank(atttypid) IS NULL);
    END IF;
    needed := needed || ARRAY(
        SELECT base.attname
          FROM pg_attribute generated
          JOIN pg_attrdef e ON e.adrelid = relation AND e.adnum = generated.attnum
         CROSS JOIN LATERAL (SELECT * FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = e.oid OFFSET 0) d
          JOIN pg_attribute base ON base.attrelid = relation AND d.refobjid = relation AND base.attnum = d.refobjsubid
         WHERE generated.attrelid = relation AND (generated.attgenerated = 'v' OR restorable AND generated.attgenerated = 's')
           AND (generated.attname = ANY (needed) OR restorable AND generated.attnotnull));
    RETURN ARRAY(
        SELECT CASE WHEN attname <> ALL (needed) AND NOT (restorable AND (SELECT typnotnull FROM pg_type WHERE oid = atttypid)) THEN attname END
          FROM pg_attribute
         WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped
         ORDER BY attnum);
END
$function$;
