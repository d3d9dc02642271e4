CREATE OR REPLACE FUNCTION weir.copied(written_at timestamp with time zone)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$SELECT written_at <> now()$function$;

DO $$
DECLARE
    writer text;
BEGIN
    FOR writer IN
        SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE c.oid IN ('weir.home'::regclass, 'weir.cursors'::regclass) AND a.privilege_type = 'UPDATE' AND a.grantee <> c.relowner
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.copied TO %s', writer);
    END LOOP;
END
$$;

ALTER TABLE weir.home
    ALTER tables SET DEFAULT '',
    ADD COLUMN IF NOT EXISTS written_at timestamptz NOT NULL DEFAULT now(),
    ADD COLUMN IF NOT EXISTS copied boolean NOT NULL GENERATED ALWAYS AS (weir.copied(written_at)) STORED;

ALTER TABLE weir.cursors
    ADD COLUMN IF NOT EXISTS written_at timestamptz NOT NULL DEFAULT now(),
    ADD COLUMN IF NOT EXISTS copied boolean NOT NULL GENERATED ALWAYS AS (weir.copied(written_at)) STORED;

-- weir:after-objects

-- What came from another server before this version counts as copied, also if it was pg_upgrade.
UPDATE weir.home SET written_at = '-infinity'
 WHERE split_part(history, '/', 1) <> (SELECT system_identifier::text FROM pg_control_system());

UPDATE weir.cursors SET written_at = '-infinity'
 WHERE split_part(history, '/', 1) <> (SELECT system_identifier::text FROM pg_control_system());
