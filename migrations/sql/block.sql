{{/* One transaction. It runs with weir's settings, and afterwards restores those of the tool that has sent it. */}}
DO $weir$
DECLARE
    theirs    pg_catalog.text := pg_catalog.current_setting('search_path');
    saved     pg_catalog.jsonb;
    installed pg_catalog.int8 := 0; -- the schema's version when this transaction began
    known     pg_catalog.oid[];     -- the objects that have their owner and privileges
    fix       pg_catalog.text;
BEGIN
SET LOCAL search_path = pg_catalog, pg_temp;
SELECT jsonb_object_agg(name, current_setting(name)) || jsonb_build_object('search_path', theirs) INTO saved
  FROM unnest('{lock_timeout,TimeZone,standard_conforming_strings,client_min_messages,check_function_bodies,jit}'::text[]) name;
SET LOCAL lock_timeout = {{.LockTimeout}};
SET LOCAL TimeZone = 'UTC';
SET LOCAL standard_conforming_strings = on;
SET LOCAL client_min_messages = warning;
SET LOCAL jit = off;
IF to_regclass('weir.migrations') IS NOT NULL THEN
    SELECT coalesce(max(version_id), 0) INTO installed FROM weir.migrations;
END IF;
{{template "known"}}

{{.Body}}
PERFORM set_config(key, value, true) FROM jsonb_each_text(saved);
END
$weir$;
{{define "known" -}}
known := ARRAY(SELECT oid FROM pg_class WHERE relnamespace = to_regnamespace('weir')
                UNION ALL
               SELECT oid FROM pg_proc WHERE pronamespace = to_regnamespace('weir')
                UNION ALL
               SELECT oid FROM pg_namespace WHERE nspname = 'weir');
{{- end -}}
