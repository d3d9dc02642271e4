DO $$
DECLARE
    part regclass;
BEGIN
    ALTER TABLE weir.usage REPLICA IDENTITY FULL;
    FOR part IN SELECT c.oid
                  FROM pg_inherits i
                  JOIN pg_class c ON c.oid = i.inhrelid
                 WHERE i.inhparent = 'weir.usage'::regclass
                   AND NOT EXISTS (SELECT FROM weir.usage_partitions p WHERE p.name = c.relname AND p.name <> 'usage_default' AND p.hi < pg_snapshot_xmin(pg_current_snapshot())) LOOP
        EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', part);
    END LOOP;
END
$$;

-- weir:after-objects

-- The notes that are stored lose those columns too. The table of a note may be gone: then one of its view stands in.
-- This step has its own copy of each function that it calls, as the function was in version 63.
CREATE FUNCTION weir.blank_v63(type regtype) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN (SELECT CASE WHEN typcategory = 'S' OR type = 'bytea'::regtype THEN ''
                        WHEN typcategory = 'A' OR type IN ('json'::regtype, 'jsonb'::regtype) THEN '{}'
                        WHEN typcategory IN ('N', 'B') THEN '0'
                        WHEN typcategory = 'I' THEN '0.0.0.0'
                        WHEN type = 'uuid'::regtype THEN repeat('0', 32)
                        WHEN type = ANY ('{date, timestamp, timestamptz}'::regtype[]) THEN 'epoch' END
              FROM pg_type
             WHERE oid = type AND typtype = 'b');
END
$$;

CREATE FUNCTION weir.spare_columns_v63(view text, relation regclass, restorable boolean) RETURNS name[]
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET jit = off SET enable_hashjoin = off SET enable_mergejoin = off AS $$
DECLARE
    readers weir.views[] := ARRAY(SELECT v FROM weir.views v WHERE v.view = spare_columns_v63.view OR v.tables && ARRAY[relation, pg_partition_root(relation)]);
    behind  oid[] := ARRAY(SELECT unnest(tables) FROM unnest(readers) UNION SELECT relation);
    needed  name[] := ARRAY(SELECT unnest(columns || mark) FROM unnest(readers));
    key     oid := (SELECT indexrelid FROM pg_index -- the primary key, or one as good that holds no text
                     WHERE indrelid = relation AND (indisprimary OR indisunique AND indpred IS NULL AND indexprs IS NULL AND NOT EXISTS (
                           SELECT FROM pg_attribute WHERE attrelid = relation AND attnum = ANY (indkey) AND (NOT attnotnull OR attcollation <> 0)))
                     ORDER BY indisprimary DESC, indexrelid LIMIT 1);
    keyed   boolean := key IS NOT NULL;
BEGIN
    needed := needed || ARRAY( -- weir.views learns of a new or renamed column only with the next pass
        WITH RECURSIVE reads (id, number) AS (
            SELECT to_regclass(format('weir.%I', r.view))::oid, 0 FROM unnest(readers) r
             UNION
            SELECT d.refobjid, d.refobjsubid -- OFFSET keeps each look-up one by index, however large the catalogs are
              FROM reads r,
                   LATERAL (SELECT oid FROM pg_rewrite WHERE ev_class = r.id AND rulename = '_RETURN' OFFSET 0) w,
                   LATERAL (SELECT * FROM pg_depend WHERE classid = 'pg_rewrite'::regclass AND objid = w.oid OFFSET 0) d
             WHERE d.refclassid = 'pg_class'::regclass
        )
        SELECT attname FROM reads JOIN pg_attribute ON attrelid = id AND attnum = number WHERE id = ANY (behind)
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
             WHERE attrelid = relation AND attnum > 0 AND attnotnull AND NOT atthasdef AND weir.blank_v63(atttypid) IS NULL);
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
$$;

CREATE FUNCTION weir.without_v63(data jsonb, spare name[], relation regclass) RETURNS jsonb
LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp SET standard_conforming_strings = on AS $$
BEGIN
    IF jsonb_typeof(data) = 'object' THEN
        RETURN data - spare::text[];
    END IF;
    RETURN coalesce((SELECT to_jsonb('(' || string_agg(CASE WHEN spare[place] IS NULL OR typnotnull THEN field[1] ELSE '' END, ',' ORDER BY place) || ')')
                       FROM regexp_matches(substr(data #>> '{}', 2), '((?:"[^"]*")+|[^",)]*)[,)]', 'g') WITH ORDINALITY f (field, place)
                       LEFT JOIN pg_attribute ON attrelid = relation AND attname = spare[place]
                       LEFT JOIN pg_type t ON t.oid = atttypid
                     HAVING count(*) = cardinality(spare)), data);
END
$$;

WITH noted AS MATERIALIZED (
    SELECT n.*, present, weir.spare_columns_v63(n.view, present, restorable) AS spare
      FROM (SELECT DISTINCT view, relation, starts_with(view, 'subscription_') AND what IN ('copied', 'deleted') AS restorable FROM weir.escaped_rows WHERE what <> 'lost') n
      JOIN weir.views v USING (view)
     CROSS JOIN LATERAL (SELECT oid FROM pg_class WHERE oid = ANY (v.tables || n.relation) ORDER BY oid <> n.relation, relispartition LIMIT 1) c (present)
)
UPDATE weir.escaped_rows e
   SET data = weir.without_v63(data, spare, present),
       was = weir.without_v63(was, spare, present)
  FROM noted n
 WHERE (e.view, e.relation, starts_with(e.view, 'subscription_') AND e.what IN ('copied', 'deleted')) = (n.view, n.relation, n.restorable)
   AND e.what <> 'lost';

DROP FUNCTION weir.blank_v63, weir.spare_columns_v63, weir.without_v63;
