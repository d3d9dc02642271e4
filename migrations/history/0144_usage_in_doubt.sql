ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS partitions oid[] NOT NULL DEFAULT '{}'::oid[];
ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS partition_lost_at timestamp with time zone;

-- weir:before-objects

-- The triggers of followed tables call functions whose arguments have changed up to this version. So no trigger may be
-- running while those are replaced.
DO $$
BEGIN
    EXECUTE concat((
        SELECT string_agg(DISTINCT format('LOCK %s IN SHARE ROW EXCLUSIVE MODE', tgrelid::regclass), ';')
          FROM weir.followed_meters
          JOIN pg_trigger ON tgfoid = to_regproc('weir.table_' || source) AND tgparentid = 0
         WHERE has_table_privilege(tgrelid, 'UPDATE, DELETE, TRUNCATE')));
END
$$;
