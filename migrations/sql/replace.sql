{{/* The data is a replacement: see plan.go. */ -}}
<<replacement>>
DECLARE
    o          record;
    applied    record;        -- weir.applied_source
    rights     jsonb;         -- the owner and the grants of each function and view
    ours       text[];        -- the objects that this transaction may drop
    listed     text[] := '{}'; -- the objects of the source
    namesakes  regprocedure[];
    earlier    regprocedure;
    triggers   text[] := '{}'; -- the statements that replace or drop triggers
    to_lock    regclass[] := '{}';
    to_exclude regclass[] := '{}'; -- DROP TRIGGER also waits for readers
    relation   regclass;
    same       boolean;
BEGIN
{{- if not .Rollback}}
-- The objects of a newer program stay.
EXIT replacement WHEN installed > {{.Version}};
IF to_regclass('weir.applied_source') IS NOT NULL THEN
    EXIT replacement WHEN (SELECT '{{.Digest}}' = ANY (earlier_digests) FROM weir.applied_source);
END IF;
{{- end}}

-- An object that has to be dropped and created again gets these back.
SELECT jsonb_agg(jsonb_build_object('id', oid, 'name', lower(kind) || ' ' || name, 'sql', concat(
           format('ALTER %s weir.%I OWNER TO %s;', keyword, name, owner::regrole),
           (SELECT string_agg(format('GRANT %s ON %s weir.%I TO %s%s;', privilege_type, keyword, name, grantee::regrole,
                                     CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END), '')
              FROM aclexplode(acl) WHERE grantee NOT IN (0, owner)))))
  INTO rights
  FROM (SELECT oid, 'function', 'ROUTINE', proname, proowner, proacl FROM pg_proc WHERE pronamespace = 'weir'::regnamespace
         UNION ALL
        SELECT oid, 'view', 'TABLE', relname, relowner, relacl FROM pg_class
         WHERE relnamespace = 'weir'::regnamespace AND relkind = 'v') r (oid, kind, keyword, name, owner, acl);

{{range .Steps}}{{if .Before -}}
IF {{if $.Rollback}}true{{else}}installed < {{.Version}}{{end}} THEN
{{execute .Before}}END IF;
{{end}}{{end}}
IF to_regclass('weir.applied_source') IS NOT NULL THEN
    SELECT version, digest, earlier_digests, objects INTO applied FROM weir.applied_source;
ELSE
    SELECT 0::bigint AS version, '' AS digest, '{}'::text[] AS earlier_digests, '{}'::text[] AS objects INTO applied;
END IF;
ours := applied.objects;

SET LOCAL check_function_bodies = off; -- a function may call one that comes later
FOR o IN SELECT * FROM (VALUES
{{- range $i, $o := .Objects}}{{if $i}},{{end}}

('{{.Kind}}', '{{.Name}}', $source${{.SQL}}$source$)
{{- end}}

) source (kind, name, sql) LOOP
    listed := listed || (o.kind || ' ' || o.name);
    IF o.kind = 'function' THEN
        SELECT bool_or(pg_get_functiondef(oid) = left(o.sql, -1) || E'\n'), array_agg(oid) INTO same, namesakes
          FROM pg_proc WHERE proname = o.name::name AND pronamespace = 'weir'::regnamespace;
        IF NOT same AND cardinality(namesakes) > 1 THEN
            RAISE EXCEPTION 'weir can''t tell which of % is its own: rename yours, or move it to another schema, and migrate again',
                            array_to_string(namesakes, ' and ') USING ERRCODE = 'ambiguous_function';
        ELSIF NOT same THEN
            BEGIN
                EXECUTE o.sql;
                same := to_regproc('weir.' || o.name) IS NOT NULL; -- other arguments make a second function of that name
            EXCEPTION WHEN invalid_function_definition OR wrong_object_type THEN -- another result, or other names
                NULL;
            END;
        END IF;
        CONTINUE WHEN same;
        -- The old function is dropped last, since a trigger or view may use it until that is replaced too.
        FOR earlier IN SELECT oid FROM pg_proc WHERE proname = o.name::name AND pronamespace = 'weir'::regnamespace LOOP
            EXECUTE format('ALTER ROUTINE %s RENAME TO replaced_%s', earlier, earlier::oid);
            ours := ours || ('function replaced_' || earlier::oid);
        END LOOP;
        EXECUTE o.sql;
    ELSIF o.kind = 'view' THEN
        relation := to_regclass('weir.' || o.name);
        IF relation IS NOT NULL THEN -- each version of Postgres prints a query in its own way, so let it print both
            EXECUTE regexp_replace(o.sql, '^(CREATE|ALTER) VIEW weir\.\w+', '\1 VIEW weir.view_to_compare', 'gn');
            SELECT count(DISTINCT (pg_get_viewdef(id), ARRAY(SELECT adnum || pg_get_expr(adbin, id) FROM pg_attrdef
                                                              WHERE adrelid = id ORDER BY adnum))) = 1
              INTO same
              FROM unnest(ARRAY[relation, to_regclass('weir.view_to_compare')]) id;
            DROP VIEW weir.view_to_compare;
            CONTINUE WHEN same;
        END IF;
        EXECUTE regexp_replace(o.sql, '^CREATE VIEW', 'CREATE OR REPLACE VIEW');
    ELSE
        relation := 'weir.' || split_part(o.name, '.', 1);
        CONTINUE WHEN EXISTS (
            SELECT FROM pg_trigger
             WHERE tgrelid = relation AND tgname = split_part(o.name, '.', 2)::name
               AND (tgenabled = 'A' OR tgenabled = 'O' AND strpos(o.sql, 'ENABLE ALWAYS') = 0)
               AND regexp_replace(pg_get_triggerdef(oid, true), '\s|::text\M(?!\[)', '', 'g')
                 = regexp_replace(split_part(o.sql, ';', 1), '\s|::text\M(?!\[)', '', 'g'));
        triggers := triggers || regexp_replace(o.sql, '^CREATE TRIGGER', 'CREATE OR REPLACE TRIGGER');
        to_lock := to_lock || relation;
    END IF;
END LOOP;
SET LOCAL check_function_bodies = on;

FOR o IN SELECT tgname, tgrelid::regclass AS id, format('trigger %s.%s', relname, tgname) AS name
           FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
          WHERE relnamespace = 'weir'::regnamespace AND NOT tgisinternal AND tgparentid = 0 LOOP
    CONTINUE WHEN o.name = ANY (listed) OR o.name <> ALL (ours);
    triggers := triggers || format('DROP TRIGGER %I ON %s', o.tgname, o.id);
    to_exclude := to_exclude || o.id;
END LOOP;
-- A producer's statement locks weir.outbox or weir.usage first. In the same order, it can't deadlock with these locks.
FOR relation IN SELECT oid FROM pg_class WHERE oid = ANY (to_lock || to_exclude) AND relkind <> 'v'
                 ORDER BY relname NOT IN ('outbox', 'usage'), relname LOOP
    EXECUTE format('LOCK %s IN %s EXCLUSIVE MODE', relation, CASE WHEN relation = ANY (to_exclude) THEN 'ACCESS' ELSE 'SHARE ROW' END);
END LOOP;
EXECUTE array_to_string(triggers, ';');
-- If the trigger that keeps earlier relays out has changed, weir.relays is locked now, and no relay can join any more.
{{execute .RefuseRelays}}
{{- if not .Rollback}}
EXECUTE format('CREATE OR REPLACE VIEW weir.applied_source AS
                SELECT %s::bigint AS version, %L::text AS digest, %L::text[] AS earlier_digests, %L::text[] AS objects',
               {{.Version}}, '{{.Digest}}',
               CASE WHEN applied.version = {{.Version}} THEN array_remove(applied.earlier_digests || applied.digest, '{{.Digest}}') ELSE '{}' END,
               listed);
{{- end}}
REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM PUBLIC;
{{template "seal.sql"}}
EXECUTE concat((SELECT string_agg(sql, '') FROM jsonb_to_recordset(rights) r (id oid, name text, sql text)
                 WHERE name = ANY (listed) AND (id <> ALL (known) OR 'function replaced_' || id = ANY (ours))));

{{range .Steps}}{{if .After -}}
IF {{if $.Rollback}}true{{else}}installed < {{.Version}}{{end}} THEN
{{execute .After}}END IF;
{{end}}{{end}}
FOR fix IN SELECT format('DROP %s IF EXISTS %s', keyword, string_agg(name, ', '))
             FROM (SELECT 'ROUTINE', oid::regprocedure::text, 'function ' || proname FROM pg_proc WHERE pronamespace = 'weir'::regnamespace
                    UNION ALL
                   SELECT 'VIEW', oid::regclass::text, 'view ' || relname FROM pg_class
                    WHERE relnamespace = 'weir'::regnamespace AND relkind = 'v') present (keyword, name, id)
            WHERE id = ANY (ours) AND id <> ALL (listed)
            GROUP BY keyword
            ORDER BY keyword LOOP
    EXECUTE fix;
END LOOP;

{{template "regenerate.sql"}}
-- Earlier programs expect a row for each version.
DELETE FROM weir.migrations WHERE version_id > {{.Version}};
INSERT INTO weir.migrations (version_id, is_applied)
SELECT version, true FROM generate_series(1, {{.Version}}) version
 WHERE version NOT IN (SELECT version_id FROM weir.migrations)
 ORDER BY version;
END replacement;
