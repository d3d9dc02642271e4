-- Creates the next partitions of weir.usage.
--
-- For each new partition Postgres reads all of the default one, and keeps its writers waiting, unless a constraint proves
-- that none of its rows belongs there. With one for all of them, it reads it once.
CREATE OR REPLACE FUNCTION weir.extend_usage()
 RETURNS integer
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '100ms'
AS $function$
DECLARE
    next    bigint := pg_snapshot_xmax(pg_current_snapshot())::text;
    lo      bigint;
    hourly  bigint;
    made    integer := 0;
    part    text;
    allowed boolean;
    readers text;
BEGIN
    SELECT max(p.hi::text::bigint) INTO lo FROM weir.usage_partitions p;
    -- By the ids since the newest partition that is ten minutes old.
    SELECT ceil((next - p.made_xact::text::bigint) * 3600 / extract(epoch FROM clock_timestamp() - p.made_at))
      INTO hourly
      FROM weir.usage_partitions p
     WHERE p.made_at < clock_timestamp() - interval '10 minutes'
     ORDER BY p.made_at DESC
     LIMIT 1;
    hourly := greatest(hourly, 100000);
    -- Ids that are in use, or will be before this commits, belong to the default partition.
    lo := greatest(lo, next + hourly / 10);
    IF lo >= next + 24 * hourly THEN
        RETURN 0;
    END IF;
    allowed := weir.standbys_allow_locks();
    IF allowed IS NOT TRUE THEN
        RETURN CASE WHEN NOT allowed THEN 0 END;
    END IF;
    -- pg_dump reads each partition by itself. A role that may read both the table and its default partition may read the new ones.
    SELECT string_agg(DISTINCT grantee::regrole::text, ', ')
      INTO readers
      FROM pg_class, aclexplode(relacl)
     WHERE oid = 'weir.usage_default'::regclass
       AND privilege_type = 'SELECT'
       AND grantee NOT IN (0, relowner)
       AND has_table_privilege(grantee, 'weir.usage', 'SELECT');
    EXECUTE format('ALTER TABLE weir.usage_default ADD CONSTRAINT vacant CHECK (xact < %L OR xact >= %L)', lo, next + 25 * hourly);
    WHILE lo < next + 24 * hourly LOOP
        part := 'usage_' || lo;
        EXECUTE format('CREATE TABLE weir.%I (LIKE weir.usage INCLUDING ALL)', part); -- PARTITION OF would lock out producers
        EXECUTE format('ALTER TABLE weir.usage ATTACH PARTITION weir.%I FOR VALUES FROM (%L) TO (%L)', part, lo, lo + hourly);
        EXECUTE format('ALTER TABLE weir.%I REPLICA IDENTITY FULL; %s', part, -- and revoke what default privileges have granted
                       (SELECT (weir.exposure(oid, defaults => true)).fix FROM pg_class WHERE oid = format('weir.%I', part)::regclass AND relacl IS NOT NULL));
        IF readers IS NOT NULL THEN
            EXECUTE format('GRANT SELECT ON weir.%I TO %s', part, readers);
        END IF;
        INSERT INTO weir.usage_partitions (name, lo, hi) VALUES (part, lo::text::xid8, (lo + hourly)::text::xid8);
        lo := lo + hourly;
        made := made + 1;
    END LOOP;
    ALTER TABLE weir.usage_default DROP CONSTRAINT vacant;
    RETURN made;
END
$function$;
